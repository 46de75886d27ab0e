---
# tools/molecule adds this to extensions/molecule/config.yml: a session has its own folders, and a route to its containers.
ansible:
  env:
    ANSIBLE_PRIVATE_KEY_FILE: ${ANSIBLE_PRIVATE_KEY_FILE}
    ANSIBLE_SSH_COMMON_ARGS: ""
    ANSIBLE_SSH_CONTROL_PATH_DIR: /run/b2ct-ssh
    B2CT_SESSION_FOLDER: ${B2CT_SESSION_FOLDER}
    B2CT_TEST_CACHE: ${B2CT_TEST_CACHE}
    XDG_STATE_HOME: ${XDG_STATE_HOME}
