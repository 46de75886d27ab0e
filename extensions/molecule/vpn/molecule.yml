---
# Role vpn: a gateway, and another site that has plain WireGuard. Both use wireguard-go.
driver:
  name: default
