# shellcheck shell=sh
# Create each kind of rule that the security group driver does. Run it in a new network namespace.
# The kernel loads its modules for them, and br_netfilter for the match physdev.
ipset create addresses hash:ip
for program in iptables ip6tables; do
    $program -w 3 -A FORWARD -m physdev --physdev-is-bridged -m mac ! --mac-source 02:00:00:00:00:01
    $program -w 3 -A FORWARD -p tcp -m multiport --dports 22,80 -m state --state ESTABLISHED
done
iptables -w 3 -A FORWARD -m set ! --match-set addresses src
