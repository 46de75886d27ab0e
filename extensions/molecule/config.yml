---
# What all scenarios share; a scenario's molecule.yml says only what differs.
# Run one with `molecule test -s NAME`: see docs/guides/test-with-molecule.md, Test b2ct's roles.
prerun: false
dependency:
  name: galaxy
  enabled: false
driver:
  name: default
  options:
    managed: true
# The containers are the hosts of inventory/site.yml: see shared/create.yml.
platforms: []
ansible:
  executor:
    args:
      ansible_playbook:
        - --inventory=${MOLECULE_SCENARIO_DIRECTORY}/inventory
  env:
    ANSIBLE_CONFIG: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/ansible.cfg
    ANSIBLE_REMOTE_USER: ada
    # The step create writes both files.
    ANSIBLE_PRIVATE_KEY_FILE: ${MOLECULE_EPHEMERAL_DIRECTORY}/id_ed25519
    ANSIBLE_SSH_COMMON_ARGS: -F "${MOLECULE_EPHEMERAL_DIRECTORY}/relay_config"
    ANSIBLE_SSH_CONTROL_PATH_DIR: ~/.ansible/cp/b2ct-${MOLECULE_SCENARIO_NAME}
    B2CT_SESSION_FOLDER: ${MOLECULE_EPHEMERAL_DIRECTORY}
    B2CT_TEST_CACHE: ${MOLECULE_EPHEMERAL_DIRECTORY}/cache
    XDG_STATE_HOME: ${MOLECULE_EPHEMERAL_DIRECTORY}/state
  playbooks:
    create: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/shared/create.yml
    destroy: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/shared/destroy.yml
    converge: converge.yml
    side_effect: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/shared/check_mode.yml
    verify: ${MOLECULE_PROJECT_DIRECTORY}/extensions/molecule/shared/verify.yml
verifier:
  name: ansible
scenario:
  test_sequence:
    - create
    # Only where a scenario has a prepare.yml.
    - prepare
    - converge
    - idempotence
    - side_effect
    - verify
    - destroy
