---
- name: List the installed units
  b2ct.cloud.query:
    argv: "{{ ['systemctl', 'list-unit-files', '--plain', '--no-legend'] + pair_pacemaker_units }}"
  register: __pair_pacemaker_known
  failed_when: false  # none is installed yet
  when: pair_pacemaker_units | length > 0

- name: Find the services that are installed, but not set up yet
  ansible.builtin.find:
    paths: /var/lib/b2ct
    patterns: unconfigured-*
  register: __pair_pacemaker_marks

- name: List the units that Pacemaker manages
  b2ct.cloud.query:
    argv: [cibadmin, --query, --xpath, "//primitive[@class='systemd']"]
  register: __pair_pacemaker_managed
  # 105: there are none.
  failed_when: __pair_pacemaker_managed.rc not in [0, 105] and not ansible_check_mode
  when: __pair_pacemaker_unready | length > 0

# A masked unit is listed even without its package. It would fail to start, and move the group.
- name: Set the list of installed units
  ansible.builtin.set_fact:
    __pair_pacemaker_here: "{{ __pair_pacemaker_listed | reject('in', __pair_pacemaker_unready | difference(__pair_pacemaker_in_group)) | list }}"
  vars:
    __pair_pacemaker_listed: "{{ __pair_pacemaker_known.stdout_lines | default([]) | map('split') | map('first') | list }}"
    __pair_pacemaker_in_group: >-
      {{ __pair_pacemaker_managed.stdout | default('') | regex_findall(' type="([^"]+)"') | product(['', '.service']) | map('join') | list }}

- name: Check whether a restore or an upgrade keeps OpenNebula stopped
  b2ct.cloud.stat:
    path: /var/lib/b2ct/opennebula-stopped
  register: __pair_pacemaker_stop_note

- name: Disable the units that Pacemaker starts
  b2ct.cloud.systemd_service:
    name: "{{ item | split | first }}"
    enabled: false
  loop: "{{ __pair_pacemaker_known.stdout_lines | default([]) | select('search', ' enabled( |$)') }}"
  loop_control:
    label: "{{ item | split | first }}"

- name: Check whether the volumes' mount points exist
  b2ct.cloud.stat:
    path: "{{ item.mount }}"
  loop: "{{ pair_pacemaker_volumes }}"
  loop_control:
    label: "{{ item.mount }}"
  register: __pair_pacemaker_places

# The module file would enter them in the role's receipt, but the services change their owners and modes.
- name: Create the missing mount points
  ansible.builtin.command:
    argv: [install, --directory, --mode=0755, "{{ item.item.mount }}"]
    creates: "{{ item.item.mount }}"
  loop: "{{ __pair_pacemaker_places.results }}"
  loop_control:
    label: "{{ item.item.mount }}"
  when: not item.stat.exists
