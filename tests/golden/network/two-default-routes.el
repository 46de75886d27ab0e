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
never-default=true

[ipv6]
method=disabled

==> /etc/NetworkManager/system-connections/b2ct-eno2.nmconnection 0600
# Managed by b2ct: the next deployment overwrites changes.
[connection]
id=eno2
uuid=a8d371dc-fca9-56f1-94d1-ebd22adfceff
type=ethernet
autoconnect-priority=100
interface-name=eno2

[ethernet]
mtu=1500

[ipv4]
method=auto
ignore-auto-dns=true
dns=192.0.2.53;
dns-search=cloud.example.org;
dhcp-client-id=mac

[ipv6]
method=manual
address1=2001:db8:40::21/64
gateway=2001:db8:40::1
ignore-auto-dns=true
dns=2001:db8::53;
dns-search=cloud.example.org;

==> /etc/NetworkManager/conf.d/10-b2ct.conf 0644
# Managed by b2ct: the next deployment overwrites changes.
[main]
# Cards that site.yml does not use stay down.
no-auto-default=*

[device-b2ct]
# VIPs survive a short loss of carrier.
carrier-wait-timeout=15000

