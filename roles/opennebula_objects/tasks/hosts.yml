---
- name: Find the hosts that are new or differ
  b2ct.cloud.opennebula_host:
    hosts: "{{ __opennebula_objects_host_entries }}"
  check_mode: true  # read-only
  diff: false
  changed_when: false
  register: __opennebula_objects_differing
  when: opennebula_objects_hosts | length > 0

# This is slow: the hosts are checked one by one, each over its own ssh login.
- name: Check which of these hosts are ready for OpenNebula
  b2ct.cloud.peer:
    # In check mode, a new host lacks the key that a real run installs.
    path: "{{ '/var/lib/one/.ssh/authorized_keys' if item in opennebula_objects_fenced_hosts and not ansible_check_mode else '' }}"
    # On large sites, close each connection, as b2ct deploy does after each wave of nodes. Hosts of this play keep theirs.
    close: "{{ __opennebula_objects_machines | length > 60 and item not in ansible_play_hosts_all }}"
  delegate_to: "{{ item }}"
  loop: "{{ __opennebula_objects_machines | select('in', __opennebula_objects_differing.changed_hosts | default([])) | list }}"
  register: __opennebula_objects_asked

# A new host that is not ready would be in the state ERROR, for which the front-end fences it.
- name: Manage the hosts  # noqa: no-handler - the tasks after it need the hosts
  b2ct.cloud.opennebula_host:
    hosts: "{{ __opennebula_objects_host_entries }}"
    not_ready: "{{ __opennebula_objects_not_ready }}"
    addresses: >-
      {{ dict(__opennebula_objects_machines
              | zip(__opennebula_objects_machines | map('extract', hostvars) | map(attribute='ansible_host', default=''))) }}
    wait: false
  register: __opennebula_objects_managed
  when: __opennebula_objects_differing.changed_hosts | default([]) | length > 0
