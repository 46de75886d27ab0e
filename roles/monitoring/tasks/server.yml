---
- name: Create the configuration's folder
  b2ct.cloud.file:
    path: "{{ __monitoring_configuration }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the unit of Prometheus
  b2ct.cloud.config_file:
    src: etc/systemd/system/prometheus.service.j2
    dest: /etc/systemd/system/prometheus.service
    owner: root
    group: root
    mode: "0644"
  register: __monitoring_server_unit
  notify:
    - Reload systemd
    - Restart Prometheus

- name: Install Prometheus
  ansible.builtin.include_tasks: "install/{{ ansible_facts['pkg_mgr'] | replace('dnf5', 'dnf') }}.yml"
  vars:
    __monitoring_packages_to_install: "{{ __monitoring_packages.server }}"

- name: Check whether Prometheus is installed
  b2ct.cloud.stat:
    path: /usr/bin/promtool
  register: __monitoring_promtool

- name: Refuse to go on without Prometheus
  ansible.builtin.assert:
    that: __monitoring_promtool.stat.exists or ansible_check_mode
    quiet: true
    fail_msg: >-
      No repository has /usr/bin/prometheus and /usr/bin/promtool: they come from {{ __monitoring_source }}; add that
      repository to install.repositories of site.yml, or switch monitoring off (monitoring: enabled: false).
      The variables are base_repositories and monitoring_enabled.

- name: Protect Prometheus and Alertmanager with passwords
  ansible.builtin.include_tasks: passwords.yml
  when: __monitoring_promtool.stat.exists

- name: Write the alert rules
  b2ct.cloud.template:
    src: etc/b2ct/prometheus/rules.yml.j2
    dest: "{{ __monitoring_configuration }}/rules.yml"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ 'promtool check rules %s' if __monitoring_promtool.stat.exists else omit }}"
  notify: Reload Prometheus

- name: Write the configuration of Prometheus
  b2ct.cloud.template:
    src: etc/b2ct/prometheus/prometheus.yml.j2
    dest: "{{ __monitoring_configuration }}/prometheus.yml"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ 'promtool check config %s' if __monitoring_promtool.stat.exists else omit }}"
  notify: Reload Prometheus

- name: Reload systemd for the server's unit now
  ansible.builtin.meta: flush_handlers

- name: Start Prometheus and enable it at boot
  b2ct.cloud.systemd_service:
    name: prometheus.service
    enabled: true
    state: started
  when: __monitoring_promtool.stat.exists or not (ansible_check_mode and __monitoring_server_unit.changed)
