---
- name: List the units of services that are switched off
  b2ct.cloud.query:
    argv: "{{ ['systemctl', 'list-unit-files', '--no-legend', '--plain'] + __monitoring_disabled_units }}"
  register: __monitoring_units
  failed_when: false  # it fails when no unit exists

- name: Stop monitoring services that are switched off
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: false
    state: stopped
  loop: "{{ __monitoring_disabled_units | select('in', __monitoring_units.stdout | default('') | split) }}"

- name: Remove the secrets of former receivers of alerts
  b2ct.cloud.file:
    path: "{{ __monitoring_configuration }}/alertmanager.yml"
    state: absent
  when: monitoring_server and not __monitoring_sends
  diff: false

- name: Remove the status page from nginx
  b2ct.cloud.file:
    path: "{{ __monitoring_snippet }}"
    state: absent
  when: not __monitoring_serves
  notify: Reload nginx for the status page
