---
- name: Refuse what a running cluster cannot change
  b2ct.cloud.deployed:
    cluster_name: "{{ cluster_name }}"
    cluster_members: "{{ cluster_members }}"
    cluster_arbitrator_address: "{{ cluster_arbitrator_address }}"
  register: __cluster_deployed
  any_errors_fatal: true

# Without IPv4, the node IDs are derived from the order of the nodes, which may change.
- name: Let the members keep their IDs
  ansible.builtin.set_fact:
    __cluster_ids: "{{ __cluster_wanted_ids | b2ct.cloud.keep_numbers(__cluster_deployed_ids | combine) }}"
  run_once: true
  vars:
    __cluster_wanted_ids: "{{ dict(cluster_members.keys() | zip(cluster_members.values() | map(attribute='id'))) }}"
    __cluster_deployed_ids: >-
      {{ ansible_play_hosts | map('extract', hostvars) | selectattr('__cluster_deployed.cluster_ids', 'defined')
         | map(attribute='__cluster_deployed.cluster_ids') | list }}
