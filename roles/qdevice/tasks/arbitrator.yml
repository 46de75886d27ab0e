---
- name: Look for the arbitrator's CA
  b2ct.cloud.query:
    argv: [sh, -c, "{{ __qdevice_arbitrator_script }}", arbitrator.sh, has-ca]
  register: __qdevice_has_ca
  failed_when: false

- name: Create the arbitrator's CA
  ansible.builtin.command:
    argv: [sh, -c, "{{ __qdevice_arbitrator_script }}", arbitrator.sh, create-ca]
    expand_argument_vars: false
  changed_when: true  # it runs only without a CA
  when: __qdevice_has_ca.rc != 0

- name: Check whether corosync-qnetd runs and requires TLS
  b2ct.cloud.query:
    argv: [corosync-qnetd-tool, -s]
  register: __qdevice_status
  failed_when: false

# Nothing else restarts it: half of a cluster would lose its quorum meanwhile.
- name: Start corosync-qnetd with TLS, and enable it at boot
  b2ct.cloud.systemd_service:
    name: corosync-qnetd
    enabled: true
    daemon_reload: "{{ not __qdevice_is_ready }}"
    state: "{{ 'started' if __qdevice_is_ready else 'restarted' }}"
  vars:
    __qdevice_is_ready: "{{ 'Required (client certificate required)' in __qdevice_status.stdout }}"
