---
# Before the package: it may start its service at once, which would then listen on all addresses.
- name: Create the group
  ansible.builtin.group:
    name: "{{ __monitoring_user }}"
    system: true

- name: Create the account
  ansible.builtin.user:
    name: "{{ __monitoring_user }}"
    group: "{{ __monitoring_user }}"
    system: true
    home: /nonexistent
    create_home: false
    shell: /usr/sbin/nologin

- name: Create the folders
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: [/etc/b2ct, /var/lib/b2ct, "{{ __monitoring_metrics }}"]

- name: Write the unit of node_exporter
  b2ct.cloud.config_file:
    src: etc/systemd/system/prometheus-node-exporter.service.j2
    dest: /etc/systemd/system/prometheus-node-exporter.service
    owner: root
    group: root
    mode: "0644"
  notify:
    - Reload systemd
    - Restart node_exporter

- name: Install node_exporter
  ansible.builtin.include_tasks: "install/{{ ansible_facts['pkg_mgr'] | replace('dnf5', 'dnf') }}.yml"
  vars:
    __monitoring_packages_to_install: "{{ __monitoring_packages.node }}"

- name: Check whether node_exporter is installed
  b2ct.cloud.stat:
    path: "{{ __monitoring_node_program }}"
  register: __monitoring_node

- name: Refuse to go on without node_exporter
  ansible.builtin.assert:
    that: __monitoring_node.stat.exists or ansible_check_mode
    quiet: true
    fail_msg: >-
      No repository has {{ __monitoring_node_program }}: it comes from {{ __monitoring_source }}; add that
      repository to install.repositories of site.yml, or switch monitoring off (monitoring: enabled: false).
      The variables are base_repositories and monitoring_enabled.

- name: Install the program that collects b2ct's metrics
  b2ct.cloud.node_program:
    name: metrics
    dest: /usr/local/sbin/b2ct-metrics
    interpreter: "{{ __monitoring_python }}"

- name: Configure b2ct's metrics
  b2ct.cloud.copy:
    content: "{{ __monitoring_settings | to_nice_json(indent=2) }}\n"
    dest: /etc/b2ct/metrics.json
    owner: root
    group: root
    mode: "0644"
  vars:
    # One expression: before ansible-core 2.19, a number in a template of its own becomes a string.
    __monitoring_settings: >-
      {{ {
        'output': __monitoring_metrics ~ '/b2ct.prom',
        'certificates': monitoring_certificates,
        'certificate_days': monitoring_certificate_days | int,
        'backups': monitoring_backups,
        'squid_port': monitoring_squid_port | int,
        'libvirt': monitoring_libvirt,
        'opennebula': {
          'enabled': monitoring_opennebula,
          'endpoint': monitoring_opennebula_endpoint,
          'auth': monitoring_opennebula_auth,
        },
      } }}

- name: Write the units of b2ct's metrics
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-metrics.service, b2ct-metrics.timer]
  register: __monitoring_timer
  notify: Reload systemd

# systemd must know the units before they are started.
- name: Reload systemd now
  ansible.builtin.meta: flush_handlers

- name: Start node_exporter and enable it at boot
  b2ct.cloud.systemd_service:
    name: prometheus-node-exporter.service
    enabled: true
    state: started
  when: __monitoring_node.stat.exists

- name: Collect b2ct's metrics every minute
  b2ct.cloud.systemd_service:
    name: b2ct-metrics.timer
    enabled: true
    state: started
  when: not (ansible_check_mode and __monitoring_timer.changed)
