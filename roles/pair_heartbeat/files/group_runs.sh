#!/usr/bin/env bash
# Succeed once Heartbeat has started the group. It also settles when it has started nothing, so look for the result.
# Usage: group_runs.sh VIP FIRST_VOLUME
case $(cl_status rscstatus) in
    all | none | local | foreign) ;;
    *) echo "Heartbeat has not settled; see journalctl -b -u heartbeat on both nodes" >&2; exit 1 ;;
esac
[ -z "$(ip -oneline -4 address show to "$1")" ] || exit 0
# A standby leaves the VIP to its peer's check. It cannot tell if the replication is broken.
case $(drbdadm role "$2") in Secondary/Primary | Secondary/Unknown) exit 0 ;; esac
echo "the services run on no node; see docs/guides/repair-the-ha-pair.md" >&2
exit 1
