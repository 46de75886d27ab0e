---
- name: Write the unit of Alertmanager
  b2ct.cloud.config_file:
    src: etc/systemd/system/prometheus-alertmanager.service.j2
    dest: /etc/systemd/system/prometheus-alertmanager.service
    owner: root
    group: root
    mode: "0644"
  notify:
    - Reload systemd
    - Restart Alertmanager

# Debian starts it with its package. Until it has a configuration, the unit's condition prevents that.
- name: Install Alertmanager
  ansible.builtin.include_tasks: "install/{{ ansible_facts['pkg_mgr'] | replace('dnf5', 'dnf') }}.yml"
  vars:
    __monitoring_packages_to_install: "{{ __monitoring_packages.alerts }}"

- name: Check whether Alertmanager is installed
  b2ct.cloud.stat:
    path: /usr/bin/amtool
  register: __monitoring_amtool

- name: Write the configuration of Alertmanager
  b2ct.cloud.config_file:
    src: etc/b2ct/prometheus/alertmanager.yml.j2
    dest: "{{ __monitoring_configuration }}/alertmanager.yml"
    owner: root
    group: "{{ __monitoring_user }}"
    mode: "0640"
    validate: amtool check-config %s
  when: __monitoring_amtool.stat.exists or not ansible_check_mode
  no_log: "{{ monitoring_secure_logging }}"
  notify: Restart Alertmanager

- name: Reload systemd for Alertmanager's unit now
  ansible.builtin.meta: flush_handlers

- name: Start Alertmanager and enable it at boot
  b2ct.cloud.systemd_service:
    name: prometheus-alertmanager.service
    enabled: true
    state: started
  when: __monitoring_amtool.stat.exists
