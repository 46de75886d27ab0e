# shellcheck shell=sh
# Print a line for each watchdog, then a section for each SBD disk. $1 starts a section.
section_mark=$1

# They are read from /sys, because "sbd query-watchdog" would arm them.
for watchdog in /sys/class/watchdog/watchdog*; do
    [ -e "$watchdog" ] || continue
    (cd "$watchdog" && echo "${watchdog##*/}|$(cat state)|$(cat timeout)|$(cat identity)")
done

devices=$(cat /etc/default/sbd /etc/sysconfig/sbd | sed -n 's/^SBD_DEVICE="\(.*\)"$/\1/p')
for device in $(echo "$devices" | tr ';' ' '); do
    echo "${section_mark}disk $device"
    sbd -d "$device" dump 2>&1
    sbd -d "$device" list 2>&1
done
