---
- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Restart squid
  ansible.builtin.systemd_service:
    name: "{{ __squid_chosen.service }}"
    state: restarted
  register: __squid_restarted
  when: __squid_installed

- name: Reload squid
  ansible.builtin.systemd_service:
    name: "{{ __squid_chosen.service }}"
    state: reloaded
  when: not (__squid_restarted.changed | default(false))
