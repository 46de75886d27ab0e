---
# A small site grows, with the real OpenNebula: see tests/opennebula/README.md. The inventory only describes the containers;
# the site that is deployed is the one that `b2ct new` writes in tests/test_growth.py.
driver:
  name: default
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
