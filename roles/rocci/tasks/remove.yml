---
- name: Remove rOCCI-server from nginx
  b2ct.cloud.file:
    path: "{{ __rocci_snippet }}"
    state: absent
  notify: Reload nginx for rOCCI-server

- name: Check whether rOCCI-server has a unit
  b2ct.cloud.stat:
    path: "{{ __rocci_unit_file }}"
  register: __rocci_left

- name: Stop rOCCI-server, and with it the gate
  b2ct.cloud.systemd_service:
    name: rocci.service
    enabled: false
    state: stopped
  when: __rocci_left.stat.exists

- name: Check whether its firewall has a unit
  b2ct.cloud.stat:
    path: /etc/systemd/system/b2ct-rocci-firewall.service
  register: __rocci_firewall_left

- name: Stop its firewall
  b2ct.cloud.systemd_service:
    name: b2ct-rocci-firewall.service
    state: stopped
  when: __rocci_firewall_left.stat.exists
