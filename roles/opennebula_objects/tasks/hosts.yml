---
- name: Check which hypervisors are ready for OpenNebula
  b2ct.cloud.peer:
    # In check mode, a new one has not got the key that a real run gives it.
    path: "{{ '/var/lib/one/.ssh/authorized_keys' if item in opennebula_objects_fenced_hosts and not ansible_check_mode else '' }}"
  delegate_to: "{{ item }}"
  loop: "{{ __opennebula_objects_machines }}"
  register: __opennebula_objects_asked

# A new host that is not ready would be in the state ERROR, for which the front-end fences it.
- name: Manage the hosts
  b2ct.cloud.opennebula_host:
    hosts: >-
      {{ opennebula_objects_hosts | map('dict2items') | map('selectattr', 'key', 'in', __opennebula_objects_host_keys)
         | map('list') | map('items2dict') | list }}
    not_ready: "{{ __opennebula_objects_asked.results | rejectattr('exists') | map(attribute='item') | list }}"
    wait_timeout: "{{ opennebula_objects_host_timeout }}"
  register: __opennebula_objects_managed
  when: opennebula_objects_hosts | length > 0

- name: Report the hosts that OpenNebula cannot use yet
  ansible.builtin.debug:
    msg: |-
      {% for name, problem in __opennebula_objects_managed.problems.items() %}
      {{ name }}: {{ problem }}
      {% endfor %}
  when: __opennebula_objects_managed.problems | default({}) | length > 0
  tags: [unfinished]
