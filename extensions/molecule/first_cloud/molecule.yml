---
# The README's four steps with the real OpenNebula: see tests/opennebula/README.md. The inventory only describes the containers;
# the site that is deployed is the one that `b2ct new` writes in tests/test_first_cloud.py.
driver:
  name: default
ansible:
  playbooks:
    prepare: prepare_tutorial.yml
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
