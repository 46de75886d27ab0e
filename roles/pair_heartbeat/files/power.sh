#!/bin/sh
# Stop and start Heartbeat. If the active node stopped first, the other one would take over.
# Usage: power.sh stop-standby|stop|start ADDRESS
case $1 in
stop-standby) [ -n "$(ip -oneline address show to "$2")" ] || stop heartbeat ;;
stop) stop heartbeat ;;
start)
    release heartbeat
    # Do not block: the unit waits for the peer without a timeout.
    systemctl start --no-block heartbeat
    ;;
*) exit 64 ;;
esac
