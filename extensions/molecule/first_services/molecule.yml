---
# EC2, secrets, quarantine and the ban list with the real OpenNebula: see tests/opennebula/README.md.
# The inventory only describes the containers; the site is the one that `b2ct new` writes in tests/test_first_services.py.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
