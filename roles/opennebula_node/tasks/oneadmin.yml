---
- name: Add oneadmin to the groups of libvirt and KVM
  ansible.builtin.user:
    name: oneadmin
    groups: "{{ __opennebula_node_groups }}"
    append: true
  when: __opennebula_node_installed.stat.exists
  notify: Restart libvirt

- name: Create oneadmin's .ssh folder
  b2ct.cloud.file:
    path: /var/lib/one/.ssh
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0700"
  when: __opennebula_node_installed.stat.exists

- name: Check whether the front-ends have ssh keys
  b2ct.cloud.stat:
    path: /var/lib/one/.ssh/id_rsa.pub
  delegate_to: "{{ item }}"
  loop: "{{ __opennebula_node_frontends }}"
  register: __opennebula_node_key_files

- name: Refuse a front-end without an ssh key
  ansible.builtin.assert:
    that: item.stat.exists or ansible_check_mode
    fail_msg: "oneadmin of {{ item.item }} has no ssh key; run the role opennebula_frontend there first"
    quiet: true
  loop: "{{ __opennebula_node_key_files.results }}"
  loop_control:
    label: "{{ item.item }}"

- name: Read the front-ends' keys
  ansible.builtin.slurp:
    src: /var/lib/one/.ssh/id_rsa.pub
  delegate_to: "{{ item.item }}"
  loop: "{{ __opennebula_node_key_files.results | selectattr('stat.exists') }}"
  loop_control:
    label: "{{ item.item }}"
  register: __opennebula_node_keys

- name: Authorize the front-ends' keys
  ansible.builtin.blockinfile:
    path: /var/lib/one/.ssh/authorized_keys
    create: true
    owner: oneadmin
    group: oneadmin
    mode: "0600"
    marker: "# {mark} b2ct: the front-ends of this site"
    block: "{{ __opennebula_node_keys.results | map(attribute='content') | map('b64decode') | map('trim') | join('\n') }}"
  when:
    - __opennebula_node_installed.stat.exists
    - __opennebula_node_keys.results | length > 0

- name: Collect the other nodes' host keys
  ansible.builtin.import_tasks: peers.yml
