#!/bin/sh
# Pacemaker mounts the shared file system; VMs must wait for that.
# Usage: power.sh start FOLDER
findmnt --types gfs2 --mountpoint "$2" >/dev/null || { echo "$2 is not mounted"; exit 1; }
