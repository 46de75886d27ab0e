#!/bin/sh
# Stop and start the batch queue. Slurm keeps its jobs, and starts no workers meanwhile.
# Usage: power.sh stop | start
case $1 in
stop)
    # Without Slurm, the CE would fail each new job.
    if systemctl --quiet is-enabled b2ct-grid-gate 2>/dev/null; then stop arc-arex-ws arc-arex; fi
    systemctl stop b2ct-batch.timer
    stop slurmctld b2ct-batch
    if systemctl --quiet is-enabled b2ct-overflow 2>/dev/null; then
        stop b2ct-overflow
        # Remote workers that cannot be removed now power themselves off.
        /usr/local/sbin/b2ct-overflow clear || :
    fi
    ;;
start)
    if is_held b2ct-batch; then
        start slurmctld
        # The workers are gone. This queues their jobs again now, and not only when Slurm has given up on them.
        node_listing=$(scontrol --oneliner show node)
        nodes=$(printf '%s\n' "$node_listing" | sed -n '/ State=[^ ]*POWERED_DOWN/d; s/^NodeName=\([^ ]*\) .*/\1/p' | paste -sd,)
        [ -z "$nodes" ] || scontrol update nodename="$nodes" state=power_down_force reason='power cut'
        release b2ct-batch
    fi
    start slurmctld b2ct-batch.timer
    if is_held b2ct-overflow; then start b2ct-overflow; fi
    if is_held arc-arex; then start arc-arex arc-arex-ws; fi
    ;;
*) exit 64 ;;
esac
