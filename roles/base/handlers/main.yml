---
- name: Restart chrony
  ansible.builtin.systemd_service:
    name: "{{ __base_chrony_unit }}"
    state: restarted

- name: Reload sshd
  ansible.builtin.systemd_service:
    name: "{{ __base_ssh_unit }}"
    state: reloaded

- name: Apply kernel parameters
  ansible.builtin.systemd_service:
    name: systemd-sysctl.service
    state: restarted

# Not restarted: that would drop the rules of OpenNebula and libvirt for a while.
- name: Reload nftables
  ansible.builtin.systemd_service:
    name: nftables.service
    state: reloaded

- name: Reload firewalld
  ansible.builtin.systemd_service:
    name: firewalld.service
    state: reloaded

- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Reload the rules for virtual machines
  ansible.builtin.command:
    argv: [systemctl, try-reload-or-restart, b2ct-guests.service]
  changed_when: true # its rules are new
  when: not ansible_check_mode

- name: Restart the timer of updates
  ansible.builtin.systemd_service:
    name: "{{ __base_updates_timer }}"
    state: restarted
