---
- name: List the units that are enabled at boot
  b2ct.cloud.query:
    argv: "{{ ['systemctl', 'list-unit-files', '--state=enabled', '--plain', '--no-legend'] + pair_heartbeat_units }}"
  register: __pair_heartbeat_enabled
  failed_when: false  # none is installed yet
  when: pair_heartbeat_units | length > 0

- name: Disable the units that Heartbeat starts
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: false
  loop: "{{ __pair_heartbeat_enabled.stdout_lines | default([]) | map('split') | map('first') }}"

- name: Check whether the volumes' mount points exist
  b2ct.cloud.stat:
    path: "{{ item.mount }}"
  loop: "{{ pair_heartbeat_volumes }}"
  loop_control:
    label: "{{ item.mount }}"
  register: __pair_heartbeat_places

# The module file would enter them in the role's receipt, but the services change their owners and modes.
- name: Create the missing mount points
  ansible.builtin.command:
    argv: [install, --directory, --mode=0755, "{{ item.item.mount }}"]
    creates: "{{ item.item.mount }}"
  loop: "{{ __pair_heartbeat_places.results }}"
  loop_control:
    label: "{{ item.item.mount }}"
  when: not item.stat.exists
