---
- name: Look for an earlier use of monitoring
  b2ct.cloud.traces:
  register: __monitoring_traces

- name: Set up monitoring, or stop it
  ansible.builtin.include_tasks: manage.yml
  when: monitoring_enabled or __monitoring_traces.found
