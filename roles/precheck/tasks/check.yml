---
- name: Check the node
  b2ct.cloud.precheck:
    family: "{{ precheck_family }}"
    major: "{{ precheck_major }}"
    ansible_before: "{{ precheck_ansible_before }}"
    names: "{{ precheck_names }}"
    repositories: "{{ precheck_repositories }}"
    logins: "{{ precheck_logins }}"
    access: "{{ precheck_access }}"
    mounts: "{{ precheck_mounts }}"
    devices: "{{ precheck_devices }}"
    nics: "{{ precheck_nics }}"
    vpn_subnets: "{{ precheck_vpn_subnets }}"
    ports: "{{ precheck_ports }}"
    virtualization: "{{ precheck_virtualization }}"
    memory_mb: "{{ precheck_memory_mb }}"
    free_mb: "{{ precheck_free_mb }}"
    timeout: "{{ precheck_timeout }}"
    optional: "{{ precheck_optional }}"
    secrets: "{{ precheck_secrets }}"
  become: true
  register: __precheck_results

# Runs once for all nodes: a failure here stops the play on every node.
- name: Report every problem of every node
  b2ct.cloud.precheck_report:
    found: "{{ dict(ansible_play_hosts_all | zip(ansible_play_hosts_all | map('extract', hostvars, '__precheck_results'))) }}"
    clock_limit: "{{ precheck_clock_limit }}"
  run_once: true

- name: Go on without a node that does not answer
  b2ct.cloud.precheck_report:
    leave_out: "{{ __precheck_results }}"
  when: __precheck_results.left_out | default(false)
  any_errors_fatal: false
