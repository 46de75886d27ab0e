#!/bin/sh
# The node itself, in a shutdown of the whole site.
# Usage: power.sh is-stopped | stopped | off | off-soon | start
note=/var/lib/b2ct/shutdown

case $1 in
is-stopped) [ ! -e $note ] || echo yes ;;
stopped) mkdir -p ${note%/*} && touch $note && sync ;;
off) systemctl poweroff ;;
off-soon) shutdown --poweroff +1 ;;
start)
    if [ -e $note ]; then
        shutdown -c
        rm $note
    fi
    ;;
*) exit 64 ;;
esac
