==> /etc/NetworkManager/system-connections/b2ct-enp130s0f0np0.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=enp130s0f0np0
uuid=3dcef67f-f352-5b7c-9f2a-e6b0fdc5fec5
type=ethernet
autoconnect-priority=100
interface-name=enp130s0f0np0

[ethernet]
mtu=1500

[ipv4]
method=disabled

[ipv6]
method=disabled

==> /etc/NetworkManager/system-connections/b2ct-vlan103.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=vlan103
uuid=b1f99ce9-87c2-5111-9a1d-0b932f908636
type=vlan
autoconnect-priority=100
interface-name=vlan103

[ethernet]
mtu=1500

[vlan]
id=103
parent=3dcef67f-f352-5b7c-9f2a-e6b0fdc5fec5

[ipv4]
method=manual
address1=10.20.0.21/24
gateway=10.20.0.1
route1=10.0.0.0/8,10.20.0.254
route2=192.0.2.80/32,10.20.0.253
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

