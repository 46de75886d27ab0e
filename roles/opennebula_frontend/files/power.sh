#!/bin/sh
# Stop and start OpenNebula on a control node that has no partner. At boot it waits for the database and the hypervisors.
# Usage: power.sh stop|start UNIT...
case $1 in
stop) stop opennebula ;;
start) shift && start "$@" ;;
*) exit 64 ;;
esac
