#!/bin/sh
# Disconnect the copies while the network is up: an active node fences a peer that just vanishes. Heartbeat connects them again.
# Usage: power.sh stop
drbdadm down all
