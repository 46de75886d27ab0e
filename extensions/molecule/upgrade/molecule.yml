---
# A site of the last release is upgraded under a running VM, with the real OpenNebula: see tests/opennebula/README.md.
# The inventory only describes the containers; the site is the one that `b2ct new` writes in tests/test_upgrade.py.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
