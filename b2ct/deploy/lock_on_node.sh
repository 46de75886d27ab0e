# shellcheck shell=sh
# Grant the site lock on a node, as root. $1 is the lock file. A fresh server may have no Python.
# Times are the seconds since the node has booted, so no two clocks are ever compared.
# The end of the input releases nothing: the holder may only have lost the connection.
umask 077
exec 9>>"$1"
flock -w 10 9 && flock -u 9 || exit
echo "b2ct-lock ready"
while read -r mark verb token owner state lease age who; do
    [ "$mark" = b2ct-lock ] || continue
    flock -w 10 9 || exit
    IFS=. read -r now _ </proc/uptime
    read -r its_token its_owner its_state end started_at its_who <"$1"
    case $end:$started_at in :* | *: | *[!0-9:-]*) its_token="" end=0 started_at=0 ;; esac
    answer=free
    if [ "$its_token" = "$token" ]; then
        # A renewal that was delayed must not take a released lock again.
        [ "$end" != 0 ] || verb=look
    elif [ "$verb" = release ]; then
        verb=look
    elif [ "$now" -lt "$end" ] && [ "$verb $its_owner" != "take $owner" ] ||
        { [ "$verb $its_state" = "renew running" ] && [ -n "$its_token" ]; }; then
        answer="other $its_state $((now - started_at)) $((end - now)) $its_who" verb=look
    fi
    if [ "$verb" != look ]; then
        if [ "$verb" = release ]; then end=0; else end=$((now + lease)); fi
        printf '%s\n' "$token $owner $state $end $((now - age)) $who" >"$1" || exit
        answer=granted
    fi
    flock -u 9
    printf '%s\n' "b2ct-lock $answer"
done
