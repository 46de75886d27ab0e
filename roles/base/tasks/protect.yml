---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - base_admins | length > 0 or not base_ssh_harden
    quiet: true
    fail_msg: >-
      base_admins is empty, so disabling SSH passwords could lock you out. List an admin, or set base_ssh_harden to false.

- name: Compare host name and clusters with what is deployed
  b2ct.cloud.deployed:
    hostname: "{{ base_hostname }}"
    groups: "{{ __base_groups if __base_of_site else omit }}"
    nat: "{{ 'vm_network' in __base_groups if __base_of_site else omit }}"
    drbd_nodes: "{{ drbd_nodes | default(omit, true) }}"
    pair_units: "{{ __base_pair_units if __base_knows_pair_units else omit }}"
    pair_links: "{{ pair_heartbeat_links | default(omit, true) }}"
  register: __base_deployed
  failed_when: false  # with any_errors_fatal here, an unreachable node would end the run, too

# Abort the play on all nodes; otherwise the others would still rewrite their firewalls and /etc/hosts.
- name: Refuse a change that would cut off VMs or split a cluster
  ansible.builtin.fail:
    msg: "{{ __base_deployed.msg }}"
  when: __base_deployed.has_cloud is not defined
  any_errors_fatal: true
