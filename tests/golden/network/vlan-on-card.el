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
method=disabled

[ipv6]
method=disabled

==> /etc/NetworkManager/system-connections/b2ct-eno1.20.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=eno1.20
uuid=a43e2143-424a-5369-8b09-c355b944bf5c
type=vlan
autoconnect-priority=100
interface-name=eno1.20

[ethernet]
mtu=9000

[vlan]
id=20
parent=0b2b9a0d-7505-59b6-9356-0371cedf8c52

[ipv4]
method=manual
address1=10.20.0.21/24
gateway=10.20.0.1
ignore-auto-dns=true
dns=192.0.2.53;
dns-search=cloud.example.org;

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

