==> /etc/NetworkManager/system-connections/b2ct-eno1.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=eno1
uuid=0b2b9a0d-7505-59b6-9356-0371cedf8c52
type=ethernet
autoconnect-priority=100

[ethernet]
mtu=9000
mac-address=52:54:00:20:01:11

[ipv4]
method=manual
address1=10.20.0.21/24
gateway=10.20.0.1
ignore-auto-dns=true
dns=192.0.2.53;
dns-search=cloud.example.org;

[ipv6]
method=disabled

==> /etc/NetworkManager/system-connections/b2ct-ib0.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=ib0
uuid=161fff56-d179-58eb-86c0-ac7643b5b486
type=infiniband
autoconnect-priority=100
interface-name=ib0

[infiniband]
transport-mode=datagram
mtu=2044

[ipv4]
method=manual
address1=10.2.100.1/16
never-default=true

[ipv6]
method=disabled

==> /etc/modules-load.d/b2ct-infiniband.conf 0644
# Managed by b2ct: the next deployment overwrites changes.
ib_ipoib

==> /etc/NetworkManager/conf.d/10-b2ct.conf 0644
# Managed by b2ct: the next deployment overwrites changes.
[main]
# Cards that site.yml does not use stay down.
no-auto-default=*

[device-b2ct]
# VIPs survive a short loss of carrier.
carrier-wait-timeout=15000

