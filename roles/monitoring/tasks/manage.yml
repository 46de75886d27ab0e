---
- name: Load the variables of this system
  ansible.builtin.import_tasks: facts.yml

- name: Check the settings
  ansible.builtin.include_tasks: validate.yml
  when: monitoring_enabled

- name: Stop monitoring services that are switched off
  ansible.builtin.import_tasks: remove.yml

- name: Set up node_exporter and b2ct's metrics
  ansible.builtin.include_tasks: node.yml
  when: monitoring_enabled

- name: Set up Prometheus
  ansible.builtin.include_tasks: server.yml
  when: __monitoring_serves

- name: Set up Alertmanager
  ansible.builtin.include_tasks: alerts.yml
  when: __monitoring_sends

- name: Set up the status page
  ansible.builtin.include_tasks: page.yml
  when: __monitoring_serves

- name: Set up NRPE for Nagios
  ansible.builtin.include_tasks: nrpe.yml
  when: __monitoring_nrpe
