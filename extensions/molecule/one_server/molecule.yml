---
# One server with the real OpenNebula, and then a second: see tests/opennebula/README.md.
# The inventory only describes the containers; the site is the one that `b2ct new` writes in tests/test_one_server.py.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
