---
- name: Apply the changes before the start
  ansible.builtin.meta: flush_handlers

- name: Start squid
  ansible.builtin.command:
    argv: [python3, -I, "-", --action=start, "{{ __squid_chosen.service }}"]
    stdin: "{{ lookup('b2ct.cloud.node_script', 'restart') }}"
  register: __squid_start
  changed_when: __squid_start.stdout | length > 0
  when: not ansible_check_mode

- name: Enable squid at boot
  b2ct.cloud.systemd_service:
    name: "{{ __squid_chosen.service }}"
    enabled: true
    state: started
  when: __squid_installed
