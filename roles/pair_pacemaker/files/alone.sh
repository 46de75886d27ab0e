#!/bin/sh
# Start the services of a Pacemaker pair on this node, while the other node stays dead after both were off.
# Usage: b2ct-ha-alone [--peer-is-off]    (you have seen that the other node is off, and it cannot be fenced)
set -eu
fail() { echo "b2ct-ha-alone: $1" >&2; exit 1; }
case ${1-} in '' | --peer-is-off) ;; *) fail 'usage: b2ct-ha-alone [--peer-is-off]' ;; esac

# Print an attribute of the CIB's elements that match an XPath.
cib_values() { cibadmin --query --xpath "$2" 2>/dev/null | sed -n "s/.* $1=\"\([^\"]*\)\".*/\1/p"; }
maintenance() { crm_attribute --name maintenance --lifetime reboot "$@" >/dev/null; }
peer_state() { crm_mon --output-as=xml | grep "<node name=\"$peer\" .* online="; }

refuse_old_copies() {
    # DRBD's fence handler records in the CIB which node has the only current copy.
    if cib_values value "//rsc_location[starts-with(@id, 'drbd-fence-by-handler')]//expression" | grep -qxF "$peer"; then
        fail "this node's copy is outdated: $peer has newer data; start that one"
    fi
    for resource in $resources; do
        drbdadm cstate "$resource" >/dev/null 2>&1 || drbdadm up "$resource"
        case $(drbdadm cstate "$resource") in
        Connected* | Established* | Sync*) fail "the copies of $resource are connected, so $peer is running" ;;
        esac
        state=$(drbdadm dstate "$resource")
        case $state in
        UpToDate* | Consistent*) ;;
        Outdated* | Inconsistent*) fail "this node's copy of $resource is ${state%%/*}: $peer has newer data; start that one" ;;
        *) fail "this node's copy of $resource is ${state%%/*}" ;;
        esac
    done
}

# Forbid promoting the peer. DRBD's fence handler adds the same constraint in a failover, and removes it when the peer's copy is current again.
forbid_peer() {
    clone=b2ct-drbd-$1-clone prefix=drbd-fence-by-handler-$1
    cibadmin --modify --allow-create --scope constraints --xml-pipe <<END
<rsc_location rsc="$clone" id="$prefix-$clone">
  <rule role="Promoted" score="-INFINITY" id="$prefix-rule-$clone">
    <expression attribute="#uname" operation="ne" value="$(crm_node --name)" id="$prefix-expr-$clone"/>
  </rule>
</rsc_location>
END
}

crm_mon --output-as=xml | grep -q '<current_dc present="true"' || fail 'Pacemaker is stopped, or still starting'
peer=$(cib_values uname //nodes/node | grep -vxF "$(crm_node --name)")
resources=$(cib_values value "//nvpair[@name='drbd_resource']")
if peer_state | grep -q ' online="true"'; then fail "$peer is running"; fi
refuse_old_copies

[ -z "${1-}" ] || stonith_admin --confirm "$peer"
# With quorum, Pacemaker fences the node that it has not seen.
corosync-cmapctl -s quorum.cancel_wait_for_all u8 1
echo "waiting until $peer is fenced"
waited=0
until peer_state | grep -q ' unclean="false"'; do
    [ $waited -lt 300 ] || fail "$peer could not be fenced; see docs/guides/repair-the-ha-pair.md, Fencing does not work"
    sleep 2
    waited=$((waited + 2))
done
crm_resource --wait --timeout=600

# Enter maintenance mode, because a monitor operation would count the manual promotion as a failure.
fenced=/run/b2ct-peer-fenced
trap 'rm -f $fenced; maintenance --delete' EXIT
trap 'exit 1' HUP INT TERM
maintenance --update true
until maintenance --query 2>/dev/null; do sleep 1; done
crm_resource --wait --timeout=600
# Fencing may have restarted the other node.
refuse_old_copies
# Raise admin_epoch, so that this CIB wins when the peer returns. The peer's CIB may be newer, and name its abandoned copy as the only current one.
cibadmin --modify --xml-text "<cib admin_epoch=\"$(($(cib_values admin_epoch /cib) + 1))\"/>"
(umask 077 && touch $fenced)
# Under SELinux, the fence handler may open only this type. In /run/lock, any user could take the lock.
if selinuxenabled 2>/dev/null; then chcon --type=var_lock_t $fenced; fi
for resource in $resources; do
    case $(drbdadm dstate "$resource") in UpToDate*) continue ;; esac
    forbid_peer "$resource"
    # Pacemaker promotes only an UpToDate copy, and this is how DRBD is told that it is one.
    # Under this lock, the fence handler reports the peer as fenced.
    if ! flock $fenced drbdadm primary "$resource"; then
        drbdadm primary --force "$resource"
        echo "warning: $resource was forced; if DRBD reports a split brain when $peer returns, discard $peer's copy" >&2
    fi
    drbdadm secondary "$resource"
done
echo "$peer is fenced; this node takes over alone"
