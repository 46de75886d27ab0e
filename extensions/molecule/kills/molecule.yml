---
# A small site whose deployments are killed at 20 seeded points: 5 in a change, 15 in the first one.
driver:
  name: default
ansible:
  playbooks:
    prepare: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/opennebula/prepare.yml
scenario:
  test_sequence:
    - create
    - prepare
    - verify
    - destroy
