---
# systemd-networkd is part of every Debian, supports bonds, VLANs and bridges without further
# packages, finds a NIC by its permanent MAC address, and can reconfigure one device alone. b2ct's
# install media write its files, too.
__network_backend: networkd
__network_packages: [iproute2, systemd]
__network_owned:
  - /etc/systemd/network/20-b2ct-*
  - /etc/systemd/network/30-b2ct-*
  - /etc/modules-load.d/b2ct-infiniband.conf
