---
- name: Check whether oned runs here
  b2ct.cloud.query:
    argv: [systemctl, is-active, opennebula.service]
  register: __usage_oned
  failed_when: false  # oned does not run on a standby node

- name: Install the usage accounting program
  b2ct.cloud.node_program:
    name: usage
    dest: /usr/local/sbin/b2ct-usage

- name: Create the folder of the store
  b2ct.cloud.file:
    path: /var/lib/one/b2ct
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0750"

- name: Count the history that OpenNebula has
  ansible.builtin.command:
    argv: [runuser, -u, oneadmin, --, /usr/local/sbin/b2ct-usage, collect]
    creates: /var/lib/one/b2ct/usage.db
  when: __usage_active
