---
- name: Check whether this node has the VIP
  b2ct.cloud.pair_active:
    address: "{{ opennebula_frontend_failover_address }}"
  register: __identity_address
  when: opennebula_frontend_failover_address | default('') | length > 0

- name: Ask for the IDs of the groups
  b2ct.cloud.opennebula_group:
    name: "{{ item.name }}"
  loop: "{{ identity_ldap.groups }}"
  loop_control:
    label: "{{ item.name }}"
  check_mode: true
  register: __identity_asked
  when: __identity_address.active | default(opennebula_frontend_active | default(true))

- name: Write the groups that may log in
  b2ct.cloud.template:
    src: var/lib/one/b2ct-ldap-groups.yaml.j2
    dest: /var/lib/one/b2ct-ldap-groups.yaml
    owner: root
    group: oneadmin
    mode: "0640"
  when: __identity_groups | length > 0

- name: Report that the groups are left as they are
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: OpenNebula does not run here, so the directory's groups are left as they are;
      deploy all control nodes together
  when: __identity_groups | length == 0
  tags: [unfinished]
