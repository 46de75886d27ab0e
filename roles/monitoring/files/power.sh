#!/bin/sh
# Stop and start Alertmanager. Unlike an Alertmanager `silence`, this lasts as long as the power cut.
# Usage: power.sh stop | start
case $1 in
stop) stop prometheus-alertmanager ;;
start) start prometheus-alertmanager ;;
*) exit 64 ;;
esac
