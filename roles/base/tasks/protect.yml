---
# Fatal for all nodes: the others would rewrite their firewalls and /etc/hosts.
- name: Refuse a host name or firewall that would cut off VMs or split a cluster
  b2ct.cloud.deployed:
    hostname: "{{ base_hostname }}"
    groups: "{{ __base_groups if __base_of_site else omit }}"
    heartbeat_links: "{{ pair_heartbeat_links | default(omit, true) }}"
  any_errors_fatal: true
