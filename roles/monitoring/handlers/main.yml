---
- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Restart node_exporter
  ansible.builtin.systemd_service:
    name: prometheus-node-exporter.service
    state: restarted
  when: __monitoring_node.stat.exists

- name: Restart Prometheus
  ansible.builtin.systemd_service:
    name: prometheus.service
    state: restarted
  register: __monitoring_restarted
  when: __monitoring_promtool.stat.exists

- name: Reload Prometheus
  ansible.builtin.systemd_service:
    name: prometheus.service
    state: reloaded
  when:
    - __monitoring_promtool.stat.exists
    - not (__monitoring_restarted.changed | default(false))

- name: Restart Alertmanager
  ansible.builtin.systemd_service:
    name: prometheus-alertmanager.service
    state: restarted
  when: __monitoring_amtool.stat.exists

# nginx can only check its whole configuration, not one file of it. An error stops the run before the reload.
- name: Check nginx's configuration
  ansible.builtin.command:
    argv: [nginx, -t, -q]
  changed_when: false  # read-only

- name: Reload nginx for the status page
  ansible.builtin.systemd_service:
    name: nginx
    state: reloaded
  when: not ansible_check_mode

- name: Restart NRPE
  ansible.builtin.systemd_service:
    name: "{{ __monitoring_nrpe_unit }}.service"
    state: restarted
  when: __monitoring_nrpe_program.stat.exists
