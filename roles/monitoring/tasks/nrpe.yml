---
# Before the package: it starts its service at once, which must not answer everybody.
- name: Create NRPE's folder
  b2ct.cloud.file:
    path: /etc/nagios
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Configure NRPE
  b2ct.cloud.config_file:
    src: etc/nagios/b2ct-nrpe.cfg.j2
    dest: /etc/nagios/b2ct-nrpe.cfg
    owner: root
    group: root
    mode: "0644"
  notify: Restart NRPE

- name: Create the folder of NRPE's systemd drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/{{ __monitoring_nrpe_unit }}.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write NRPE's systemd drop-in
  b2ct.cloud.config_file:
    src: etc/systemd/system/nrpe.service.d/b2ct.conf.j2
    dest: /etc/systemd/system/{{ __monitoring_nrpe_unit }}.service.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  notify:
    - Reload systemd
    - Restart NRPE

- name: Install NRPE
  ansible.builtin.include_tasks: "install/{{ ansible_facts['pkg_mgr'] | replace('dnf5', 'dnf') }}.yml"
  vars:
    __monitoring_packages_to_install: "{{ __monitoring_packages.nrpe }}"

- name: Check whether NRPE is installed
  b2ct.cloud.stat:
    path: /usr/sbin/nrpe
  register: __monitoring_nrpe_program

# A copy, because the group of Prometheus can also read the secrets of mail and webhook.
- name: Give NRPE the password of Prometheus
  ansible.builtin.copy:
    src: "{{ __monitoring_configuration }}/prometheus.password"
    remote_src: true
    dest: "{{ __monitoring_nrpe_password }}"
    owner: root
    group: "{{ __monitoring_nrpe_user }}"
    mode: "0640"
  diff: false
  when:
    - monitoring_server and __monitoring_nrpe_program.stat.exists and __monitoring_promtool.stat.exists
    - not (ansible_check_mode and __monitoring_passwords is changed)

- name: Allow NRPE in SELinux to listen on the port, to read its files and to ask Prometheus
  b2ct.cloud.selinux:
    ports: "{{ {monitoring_nrpe_port | string: 'inetd_child_port_t'} }}"
    policies:
      b2ct_nrpe: "{{ lookup('ansible.builtin.file', 'b2ct_nrpe.cil') }}"
    paths: [/etc/nagios/b2ct-nrpe.cfg, "{{ __monitoring_nrpe_password }}", "{{ __monitoring_metrics }}"]
  notify: Restart NRPE

- name: Reload systemd for NRPE's unit now
  ansible.builtin.meta: flush_handlers

- name: Start NRPE and enable it at boot
  b2ct.cloud.systemd_service:
    name: "{{ __monitoring_nrpe_unit }}.service"
    enabled: true
    state: started
  when: __monitoring_nrpe_program.stat.exists or not ansible_check_mode
