---
# In check mode a new pair has no address yet.
- name: Refuse an HA pair without an active node
  ansible.builtin.fail:
    msg: >-
      no control node has the address {{ opennebula_objects_failover_address }}, so OpenNebula's objects cannot be managed;
      b2ct ha status shows why
  when:
    - opennebula_objects_failover_address | length > 0
    - query('b2ct.cloud.nodes', 'control') | difference(ansible_play_hosts) | length == 0
    - not ansible_check_mode

- name: Report that the objects are left as they are
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: OpenNebula does not run here, so its objects are left as they are;
      deploy all control nodes together
  when: query('b2ct.cloud.nodes', 'control') | difference(ansible_play_hosts) | length > 0
  tags: [unfinished]
