---
# The programs that run beside oned, on one server with the double. The scenario first_services has the real one, and guests.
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
