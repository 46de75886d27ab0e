---
# A tunnel between two sites, and a queue with cloud bursting, with the real OpenNebula: see tests/opennebula/README.md.
# The inventory only describes the containers; the sites are those that `b2ct new` writes in tests/test_two_sites.py.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
