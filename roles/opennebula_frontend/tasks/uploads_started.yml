---
- name: Start the timer of uploads together with oned
  b2ct.cloud.systemd_service:
    name: b2ct-uploads.timer
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"

- name: Send uploads to the datastores' volume now
  ansible.builtin.command:
    argv: [systemctl, start, b2ct-uploads.service]
  changed_when: false  # the timer does the same every few minutes
  when: opennebula_frontend_active
