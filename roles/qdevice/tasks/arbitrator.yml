---
- name: Look for the arbitrator's CA
  ansible.builtin.command:
    argv: [sh, -c, "{{ __qdevice_arbitrator_script }}", arbitrator.sh, has-ca]
    expand_argument_vars: false
  register: __qdevice_has_ca
  changed_when: false  # it only reads
  failed_when: false
  check_mode: false

- name: Create the arbitrator's CA
  ansible.builtin.command:
    argv: [sh, -c, "{{ __qdevice_arbitrator_script }}", arbitrator.sh, create-ca]
    expand_argument_vars: false
  changed_when: true  # it runs only without a CA
  when: __qdevice_has_ca.rc != 0

# A restart after the members have connected would take their vote away again.
- name: Apply the drop-in now
  ansible.builtin.meta: flush_handlers

- name: Start corosync-qnetd and enable it at boot
  ansible.builtin.systemd_service:
    name: corosync-qnetd
    enabled: true
    state: started
