---
- name: Refuse retired variables
  ansible.builtin.fail:
    msg: "{{ query('b2ct.cloud.retired_variables') }}"
  when: query('b2ct.cloud.retired_variables') | length > 0

- name: Require exactly two nodes
  ansible.builtin.assert:
    that:
      - pair_pacemaker_nodes | length == 2
      - inventory_hostname in pair_pacemaker_nodes | map(attribute='host')
      - pair_pacemaker_volumes | length > 0
      - pair_pacemaker_address is match('^[0-9.]+/[0-9]+$')
    quiet: true
    fail_msg: >-
      An HA pair needs two nodes, a replicated volume and a VIP; pair_pacemaker_nodes has
      {{ pair_pacemaker_nodes | map(attribute='host') | join(', ') }}, this is {{ inventory_hostname }}.
      Also check pair_pacemaker_volumes and pair_pacemaker_address

- name: Require the package pacemaker
  ansible.builtin.wait_for:
    path: /usr/sbin/cibadmin
    timeout: 3
    msg: The package pacemaker is not installed. Run the role cluster first.
  when: not ansible_check_mode
