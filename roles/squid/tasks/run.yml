---
- name: Apply the changes before the start
  ansible.builtin.meta: flush_handlers

- name: Start squid and enable it at boot
  ansible.builtin.systemd_service:
    name: "{{ __squid_chosen.service }}"
    enabled: true
    state: started
  when: __squid_installed
