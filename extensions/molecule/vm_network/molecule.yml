---
# Role vm_network: a gateway with firewalld, two hypervisors with nftables, and a host outside of the site.
driver:
  name: default
