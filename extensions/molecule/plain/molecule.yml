---
# Deploys inventories/plain with only ansible-core and the built collection. The inventory here only describes the
# containers. With the real OpenNebula (tests/opennebula/README.md), it also starts a VM.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
