==> /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=eno1
uuid=0b2b9a0d-7505-59b6-9356-0371cedf8c52
type=ethernet
autoconnect-priority=100
master=br0
slave-type=bridge

[ethernet]
mtu=9000
mac-address=52:54:00:20:01:11

==> /etc/NetworkManager/system-connections/b2ct-br0.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=br0
uuid=6ef8d70a-9863-568f-9b24-497e54ff7efc
type=bridge
autoconnect-priority=100
interface-name=br0

[ethernet]
mtu=9000
cloned-mac-address=52:54:00:20:01:11

[bridge]
stp=false

[ipv4]
method=auto
ignore-auto-dns=true
dns=192.0.2.53;
dns-search=cloud.example.org;
dhcp-client-id=mac

[ipv6]
method=disabled

==> /etc/NetworkManager/conf.d/10-b2ct.conf 0644
# Managed by b2ct: the next deployment overwrites changes.
[main]
# Cards that site.yml does not use stay down.
no-auto-default=*

[device-b2ct]
# VIPs survive a short loss of carrier.
carrier-wait-timeout=15000

