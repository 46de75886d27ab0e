---
- name: Check which units are installed
  b2ct.cloud.stat:
    path: /etc/systemd/system/{{ item }}
  loop: [b2ct-tls-renew.timer, b2ct-tls-publish.socket]
  register: __tls_units

# Before the timer starts, which may renew a certificate at once.
- name: Reload the services with a new certificate now
  ansible.builtin.meta: flush_handlers

- name: Start the timer of the renewal
  b2ct.cloud.systemd_service:
    name: b2ct-tls-renew.timer
    enabled: true
    state: started
  when: __tls_units.results[0].stat.exists

- name: Start or stop publishing renewed certificates
  b2ct.cloud.systemd_service:
    name: b2ct-tls-publish.socket
    enabled: "{{ __tls_publishes }}"
    state: "{{ __tls_publishes | ternary('started', 'stopped') }}"
  when: __tls_units.results[1].stat.exists
