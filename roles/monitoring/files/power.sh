#!/bin/sh
# Stop and start the sending of alerts. Unlike a silence, this lasts as long as the power cut.
# Usage: power.sh stop | start
case $1 in
stop) stop prometheus-alertmanager ;;
start) start prometheus-alertmanager ;;
*) exit 64 ;;
esac
