---
- name: Read Pacemaker's current dlm resource
  b2ct.cloud.query:
    argv: [cibadmin, --query, --xpath, "//primitive[@id='dlm']"]
  register: __cluster_dlm
  # 105: Pacemaker has no dlm resource yet.
  failed_when: __cluster_dlm.rc not in [0, 105] and not ansible_check_mode
  # systemd reports Pacemaker as started before its daemons answer.
  until: __cluster_dlm.rc in [0, 105] or ansible_check_mode
  retries: 60
  delay: 2
  when: cluster_locks

# The role pair_pacemaker reports a device of an existing HA pair that does not answer. Failing here would block the pair's repair.
- name: Check whether the cluster already runs an HA pair's services
  ansible.builtin.command:
    argv: [cibadmin, --query, --xpath, "//group[@id='b2ct-services']"]
  register: __cluster_pair
  changed_when: false  # read-only
  failed_when: false  # a new pair has none
  when: not cluster_locks

- name: Configure fencing in Pacemaker, and check that each device answers
  b2ct.cloud.pacemaker_configuration:
    properties: "{{ __cluster_properties }}"
    resource_defaults:
      resource-stickiness: 100
    resources: "{{ __cluster_pacemaker_fencing.resources + (__cluster_lock_managers if cluster_locks else []) }}"
    secrets: "{{ __cluster_pacemaker_fencing.secrets }}"
    locations: "{{ __cluster_pacemaker_fencing.locations }}"
    levels: "{{ __cluster_pacemaker_fencing.levels }}"
    members: "{{ cluster_members.keys() | list }}"
    optional: "{{ __cluster_pacemaker_fencing.resources | map(attribute='name') | list if __cluster_pair.rc | default(1) == 0 else [] }}"
    wait: "{{ cluster_start_timeout }}"
