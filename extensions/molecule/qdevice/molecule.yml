---
# Role qdevice: two members and their arbitrator, with the real Corosync, qdevice and qnetd. GFS2 and SBD need
# kernels: tests/lab/test_buildings.py.
driver:
  name: default
