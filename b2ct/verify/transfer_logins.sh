# shellcheck shell=sh
# Try the ssh logins of the transfer drivers, as oneadmin with its ssh agent, and print a line for
# each that fails. Arguments: the name that oned gives the front-end, then the hypervisors.
# The drivers log in to both, and copy an image from one to the other with the forwarded agent. So
# does a migration between hypervisors: here each logs in to the one before it.
# shellcheck disable=SC2086 # $ssh is a command with its options
ssh="ssh -n -o BatchMode=yes -o ConnectTimeout=10 -o ControlPath=none -o StrictHostKeyChecking=yes"
frontend=$1
shift

# attempt ROUTE COMMAND... prints the route and the last line of output if the command fails.
attempt() {
    route=$1
    shift
    output=$("$@" 2>&1) && return
    echo "$route: $(echo "$output" | tail -n 1)"
    return 1
}

# check_host HOST PEER
check_host() {
    host=$1
    peer=$2
    to_frontend="$ssh $frontend true"
    to_peer="$ssh $peer true"
    [ "$peer" != "$host" ] || to_peer=true
    # Three logins show that all is well; the others find out what is not.
    $ssh -o ForwardAgent=yes "$host" "$to_frontend && $to_peer" >/dev/null 2>&1 && return
    attempt "to $host" $ssh "$host" true || return
    attempt "from $host to $frontend" $ssh -o ForwardAgent=yes "$host" "$to_frontend" || return
    [ "$peer" != "$host" ] || return
    # A peer that is down is reported by its own check.
    $ssh "$peer" true 2>/dev/null || return
    attempt "from $host to $peer" $ssh -o ForwardAgent=yes "$host" "$to_peer"
}

attempt "from the front-end to itself" $ssh "$frontend" true &
# The last hypervisor is the peer of the first.
for previous; do :; done
for hypervisor; do
    check_host "$hypervisor" "$previous" &
    previous=$hypervisor
done
wait
