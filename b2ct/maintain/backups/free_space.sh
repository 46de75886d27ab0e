# shellcheck shell=sh
# Print ID, free blocks and block size of each file system at the folder $0, or at its nearest
# existing parent. If $1 is a command that runs another one, also print the bytes in the folder.
existing=$0
until [ -e "$existing" ]; do
    existing=$(dirname "$existing")
done
stat -f -c '%i %a %S' "$existing"
[ "$existing" = "$0" ] || exit 0
for subfolder in "$0"/*/; do
    [ ! -d "$subfolder" ] || stat -f -c '%i %a %S' "$subfolder"
done
# shellcheck disable=SC2016 # the inner shell expands it
[ -z "$1" ] || $1 sh -c 'du -csDB1 "$0"/*' "$0" 2>/dev/null | tail -n 1 | cut -f 1
