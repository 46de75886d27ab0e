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

- name: Read the front-ends' keys
  b2ct.cloud.query:
    argv: [cat, /var/lib/one/.ssh/id_rsa.pub]
  delegate_to: "{{ item }}"
  loop: "{{ __opennebula_node_frontends }}"
  register: __opennebula_node_keys
  failed_when: false  # the next task reports the error

- name: Refuse a front-end without an ssh key
  ansible.builtin.assert:
    that: item.rc == 0 or ansible_check_mode
    fail_msg: "oneadmin of {{ item.item }} has no ssh key; run the role opennebula_frontend there first"
    quiet: true
  loop: "{{ __opennebula_node_keys.results }}"
  loop_control:
    label: "{{ item.item }}"

- name: Authorize the front-ends' keys
  b2ct.cloud.blockinfile:
    path: /var/lib/one/.ssh/authorized_keys
    create: true
    owner: oneadmin
    group: oneadmin
    mode: "0600"
    marker: "# {mark} b2ct: the front-ends of this site"
    block: "{{ __opennebula_node_keys.results | map(attribute='stdout') | select | map('trim') | join('\n') }}"
  when:
    - __opennebula_node_installed.stat.exists
    - __opennebula_node_keys.results | selectattr('stdout') | list | length > 0

- name: Collect the other nodes' host keys
  ansible.builtin.import_tasks: peers.yml
