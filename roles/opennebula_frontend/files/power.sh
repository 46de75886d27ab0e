#!/bin/sh
# Stop and start OpenNebula on a control node without an HA peer. It is held at boot until the database and the hypervisors are up.
# Usage: power.sh stop|start UNIT...
case $1 in
stop) stop opennebula ;;
start) shift && start "$@" ;;
*) exit 64 ;;
esac
