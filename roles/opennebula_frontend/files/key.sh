#!/bin/sh
# Replaces oneadmin's ssh key. It runs as oneadmin.
# Usage on front-ends: key.sh look | make | show | take | prepare | try HOST... | switch | end
# Usage on every host that oneadmin logs in to: key.sh authorize | retire (stdin: the new public key, then the old ones)
set -eu
umask 077
export SSH_AUTH_SOCK=/var/run/one/ssh-agent.sock
cd /var/lib/one/.ssh

# write_file FILE COMMAND...: atomically replace the file with the command's output. Nodes may share this directory.
write_file() {
    file=$1 temporary=$(mktemp "$1.XXXXXX")
    shift
    "$@" >"$temporary" || { rm -f "$temporary" && false; }
    sync "$temporary"
    mv -f "$temporary" "$file"
}

public_key() { ssh-keygen -y -P '' -f "$1"; }

old_keys() { { public_key id_rsa && awk 1 id_rsa.pub && cat id_rsa.former 2>/dev/null; } | sort -u; }

# The standby node of an HA pair runs no ssh agent.
has_agent() { ssh-add -l >/dev/null 2>&1 || [ $? = 1 ]; }

can_log_in() {
    output=$(ssh -n -o BatchMode=yes -o ConnectTimeout=10 -o ControlPath=none -o IdentityAgent=none -o IdentitiesOnly=yes -i "$1" -- "$2" true 2>&1) ||
        [ $? != 255 ]
}

# Print the updated authorized_keys. A deployment rewrites b2ct's blocks, so during the rotation the new key is kept outside them.
updated_authorized_keys() {
    awk -v verb="$1" '
        function is_old(field) { for (field = 1; field <= NF; field++) if ($field in old) return 1 }
        FILENAME == "-" { if (FNR == 1) { new = $0; body = $2; extra = $1 " " $2 " b2ct" } else old[$2] = 1; next }
        /^# (BEGIN|END) b2ct: / { inside = $2 == "BEGIN" }
        $0 == extra { next }
        verb == "retire" && is_old() { if (!inside) next; $0 = new }
        inside && $2 == body { in_block = 1 }
        { print }
        END { if (verb == "authorize" || !in_block) print extra }' - authorized_keys
}

verb=$1
shift
case $verb in
look)
    public_key id_rsa >/dev/null 2>&1 || { echo "$PWD/id_rsa is missing or has a passphrase; b2ct makes only keys without one" >&2 && false; }
    [ ! -e id_rsa.next ] || echo begun
    ;;
make)
    [ ! -e id_rsa.next ] || exit 0
    rm -f id_rsa.part id_rsa.part.pub
    ssh-keygen -q -t rsa -b 4096 -N '' -C "oneadmin@$(uname -n)" -f id_rsa.part </dev/null
    sync id_rsa.part
    rm id_rsa.part.pub
    mv id_rsa.part id_rsa.next
    ;;
show) cat id_rsa.next ;;
take) write_file id_rsa.next cat ;;
prepare)
    write_file id_rsa.next.pub public_key id_rsa.next
    write_file id_rsa.former old_keys
    cat id_rsa.next.pub id_rsa.former
    ;;
authorize | retire)
    [ -e authorized_keys ] || : >authorized_keys
    write_file authorized_keys updated_authorized_keys "$verb"
    ;;
try)
    for host; do
        {
            if ! can_log_in id_rsa.next "$host"; then
                reason=$(printf '%s\n' "$output" | tail -n 1)
                if can_log_in id_rsa "$host"; then echo "$host only-old $reason"; else echo "$host neither $reason"; fi
            fi
        } &
    done
    wait
    ;;
switch)
    # The agent keeps the old key, and any other one: a reload would drop them.
    ! has_agent || ssh-add -q id_rsa.next
    write_file id_rsa cat id_rsa.next
    write_file id_rsa.pub cat id_rsa.next.pub
    ;;
end)
    if has_agent; then
        ssh-add -q id_rsa
        grep -vF "$(cut -d' ' -f2 id_rsa.pub)" id_rsa.former | while read -r key; do
            printf '%s\n' "$key" >id_rsa.part.pub
            ! ssh-add -L | grep -qF "$(cut -d' ' -f2 id_rsa.part.pub)" || ssh-add -q -d id_rsa.part.pub
        done
    fi
    rm -f id_rsa.part.pub id_rsa.former id_rsa.next.pub id_rsa.next
    ;;
esac
