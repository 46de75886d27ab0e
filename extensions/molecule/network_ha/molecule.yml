---
# Role network below running clusters, VIPs and VMs' taps: Debian 12 and 13, and the EL-shaped image.
driver:
  name: default
