#!/bin/bash
# SSH's ProxyCommand, run inside a container: the host has no route to rootless containers.
# Usage: ssh-relay.sh ADDRESS PORT
set -eu
exec 3<>"/dev/tcp/$1/$2"
cat <&3 &
receiver=$!
cat <&0 >&3 &
sender=$!
wait -n || :
kill "$receiver" "$sender" 2>/dev/null || :
