---
- name: Look for an earlier use of rOCCI-server
  b2ct.cloud.traces:
  register: __rocci_traces

- name: Set up rOCCI-server, or remove it
  ansible.builtin.include_tasks: manage.yml
  when: __rocci_enabled | bool or __rocci_traces.found
