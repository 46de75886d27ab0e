---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Set up usage accounting
  ansible.builtin.import_tasks: collector.yml

- name: Set up the reports to APEL
  ansible.builtin.include_tasks: apel.yml
  when: usage_apel | length > 0

- name: Set up the timers
  ansible.builtin.import_tasks: timers.yml

- name: Set up the probe for CPU time
  ansible.builtin.import_tasks: probe.yml
