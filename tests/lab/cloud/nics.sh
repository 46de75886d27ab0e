#!/bin/sh
# Runs in the VM.
# Usage: nics.sh up                 sets up the NICs after eth0 from the context
#        nics.sh ping ADDRESS...    one for each NIC; prints the NICs on which a full-size ping fails
set -eu
case $1 in
up)
    # shellcheck source=/dev/null
    . /context/context.sh
    for path in /sys/class/net/eth[1-9]; do
        number=${path##*eth}
        eval "ifconfig eth$number \$ETH${number}_IP netmask 255.255.255.0 mtu \$ETH${number}_MTU up"
    done
    ;;
ping)
    shift
    number=0
    for address; do
        read -r mtu <"/sys/class/net/eth$number/mtu"
        ping -c 1 -W 20 -s $((mtu - 28)) "$address" >/dev/null || echo "eth$number"
        number=$((number + 1))
    done
    ;;
esac
