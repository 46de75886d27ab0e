---
# An HA pair with the real Corosync and Pacemaker, but with dummy volumes and services. DRBD needs a kernel: tests/lab/test_ha.py.
driver:
  name: default
