---
# Roles opennebula_frontend and opennebula_node with OpenNebula 7.4: active on Debian 12, standby EL-shaped, a node of each.
driver:
  name: default
ansible:
  playbooks:
    prepare: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/opennebula/prepare.yml
scenario:
  test_sequence:
    - create
    - prepare
    - converge
    - idempotence
    - side_effect
    - verify
    - destroy
