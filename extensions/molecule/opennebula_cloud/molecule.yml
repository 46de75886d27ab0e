---
# A small cloud with everything inside it from site.yml, on Debian 12: the line is B2CT_TEST_OPENNEBULA_VERSION's, 7.4 if unset.
# With the packages of a real OpenNebula a VM runs in it, on the dummy drivers.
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
