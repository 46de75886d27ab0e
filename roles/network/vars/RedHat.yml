---
__network_backend: NetworkManager
__network_packages: [NetworkManager, iproute]
__network_owned:
  - /etc/NetworkManager/system-connections/b2ct-*.nmconnection
  - /etc/modules-load.d/b2ct-infiniband.conf
