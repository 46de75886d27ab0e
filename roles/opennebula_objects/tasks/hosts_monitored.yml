---
- name: Wait until OpenNebula monitors the hosts
  b2ct.cloud.opennebula_host:
    hosts: "{{ __opennebula_objects_host_entries }}"
    not_ready: "{{ __opennebula_objects_not_ready }}"
    wait_for: "{{ __opennebula_objects_managed.changed_hosts }}"
    wait_timeout: "{{ opennebula_objects_host_timeout }}"
  register: __opennebula_objects_monitored
  when: __opennebula_objects_managed is changed and not ansible_check_mode

- name: Report the hosts that OpenNebula cannot use yet
  ansible.builtin.debug:
    msg: |-
      {% for name, problem in __opennebula_objects_problems.items() %}
      {{ name }}: {{ problem }}
      {% endfor %}
  when: __opennebula_objects_problems | length > 0
  vars:
    __opennebula_objects_problems: >-
      {{ __opennebula_objects_managed.problems | default({}) | combine(__opennebula_objects_monitored.problems | default({})) }}
  tags: [unfinished]
