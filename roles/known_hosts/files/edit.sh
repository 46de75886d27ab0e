#!/bin/sh
# Changes known_hosts files: those named, or else those of the system, of root, oneadmin and the admins.
# Usage: edit.sh add | replace | forget [FILE...]
# add and replace read lines "OLD TYPE NEW" with keys in base64. They go by the key, so they also find hashed names and aliases.
# forget reads names.
set -eu
verb=$1
shift
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cat >"$work/asked"

# At a login, ssh removes the keys that the host does not offer, unless another name has them, too (UpdateHostKeys).
with_new_keys() {
    awk -v verb="$verb" -v other=b2ct-next-key.invalid '
        function once(names, key) { if (!((names, key) in has)) print names, type[key], key; has[names, key] = 1 }
        FILENAME == ARGV[1] { new[$1] = new[$1] " " $3; type[$3] = $2; next }
        FILENAME == ARGV[2] { has[$1, $3] = 1; next }
        verb == "replace" && $1 == other && $3 in type { next }
        /^[ \t]*#/ || !($3 in new) { print; next }
        verb == "add" { print }
        { for (left = split(new[$3], keys, " "); left; left--) { once($1, keys[left]); added[keys[left]] = 1 } }
        END { if (verb == "add") for (key in added) once(other, key) }' "$work/asked" "$work/before" "$work/./before"
}

# Print the file without the given names. Wildcard and @cert-authority lines stay, because they cover other hosts too.
without_names() {
    while read -r name; do ssh-keygen -F "$name" -f "$work/before" || :; done <"$work/asked" >"$work/found"
    awk 'FILENAME == ARGV[1] { if (/^# Host .* found: line /) found[$6] = 1; next } !(FNR in found) || $1 ~ /^@|[*?]/' "$work/found" "$work/before"
}

# edit FILE [COMMAND...]: the command is put before each access, so that root follows no link of a user.
edit() {
    file=$1
    shift
    "$@" test -f "$file" || return 0
    "$@" awk 1 "$file" >"$work/before"
    if [ "$verb" = forget ]; then without_names; else with_new_keys; fi >"$work/after"
    ! cmp -s "$work/before" "$work/after" || return 0
    # shellcheck disable=SC2016 # for the inner shell
    "$@" sh -ec 'file=$(readlink -f "$0"); part=$(mktemp "$file.XXXXXX"); cp -p "$file" "$part"; cat >"$part"; sync "$part"; mv -f "$part" "$file"' \
        "$file" <"$work/after"
}

if [ $# -gt 0 ]; then
    for named; do edit "$named"; done
    exit
fi
cd /
edit /etc/ssh/ssh_known_hosts
for account in root oneadmin /var/lib/b2ct/admins/*; do
    user=${account##*/}
    home=$(getent passwd "$user" | cut -d: -f6)
    [ -z "$home" ] || edit "$home/.ssh/known_hosts" setpriv --reuid "$user" --regid "$(id -g "$user")" --clear-groups
done
