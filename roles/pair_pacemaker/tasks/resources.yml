---
- name: Check whether the services that fail over would change
  b2ct.cloud.pacemaker_configuration: &configuration
    properties:
      priority-fencing-delay: "{{ pair_pacemaker_fence_delay }}s"
    resources: "{{ __pair_pacemaker_configuration.resources }}"
    orders: "{{ __pair_pacemaker_configuration.orders }}"
    colocations: "{{ __pair_pacemaker_configuration.colocations }}"
    # Weaker than the stickiness: the group starts on the preferred node, but does not move back to it.
    locations: [{resource: "{{ __pair_pacemaker_group }}", node: "{{ __pair_pacemaker_first }}", score: "100"}]
    members: "{{ pair_pacemaker_nodes | map(attribute='host') }}"
    wait: "{{ pair_pacemaker_timeout }}"
  check_mode: true
  register: __pair_pacemaker_planned
  when: not ansible_check_mode
  vars: &variables
    __pair_pacemaker_hosts: "{{ pair_pacemaker_nodes | map(attribute='host') | map('extract', hostvars) | list }}"
    # Only units that both nodes have.
    __pair_pacemaker_units: >-
      {{ pair_pacemaker_units | select('in', __pair_pacemaker_hosts[0].__pair_pacemaker_here | default([]))
         | select('in', __pair_pacemaker_hosts[1].__pair_pacemaker_here | default([])) | list }}
    __pair_pacemaker_oned_stopped: "{{ __pair_pacemaker_hosts | map(attribute='__pair_pacemaker_stop_note.stat.exists', default=false) is any }}"
    __pair_pacemaker_configuration: "{{ lookup('ansible.builtin.template', 'resources.json.j2') | from_json }}"

# Pacemaker restarts all members of the group that follow a new or changed one.
- name: Wait until no VM or image is being copied # noqa: no-handler - it must precede the change
  b2ct.cloud.wait_for_transfers:
    timeout: "{{ opennebula_frontend_transfer_timeout | default(omit) }}"
    ignore: "{{ opennebula_frontend_ignored_transfers | default(omit) }}"
  delegate_to: "{{ item }}"
  loop: "{{ pair_pacemaker_nodes | map(attribute='host') | list }}"
  when: __pair_pacemaker_planned is changed

- name: Configure the services that fail over, and wait until they run
  b2ct.cloud.pacemaker_configuration: *configuration
  vars: *variables
