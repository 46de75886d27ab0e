#!/bin/sh
# Power off this node, or cancel a scheduled power-off, during a shutdown of the whole site.
# Usage: power.sh off | off-soon | start
case $1 in
off) systemctl poweroff ;;
off-soon) shutdown --poweroff +1 ;;
start) shutdown -c || : ;;
*) exit 64 ;;
esac
