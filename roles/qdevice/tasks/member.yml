---
- name: Check whether the arbitrator is ready
  b2ct.cloud.peer:
    path: "{{ __qdevice_ca_file }}"
  delegate_to: "{{ qdevice_arbitrator }}"
  register: __qdevice_peer

- name: Report an arbitrator that is not ready
  ansible.builtin.debug:
    msg: "{{ qdevice_arbitrator }}: the members' quorum device is left as it is until this arbitrator answers and is deployed"
  when: not __qdevice_peer.exists
  tags: [unfinished]

- name: Connect to the arbitrator
  when: __qdevice_peer.exists
  block:
    - name: Get a certificate
      ansible.builtin.import_tasks: certificate.yml

    - name: Start corosync-qdevice
      b2ct.cloud.systemd_service:
        name: corosync-qdevice
        state: started

    - name: Wait for the arbitrator's vote
      ansible.builtin.command:
        argv: [sh, -c, "{{ __qdevice_member_script }}", member.sh, has-vote]
        expand_argument_vars: false
      register: __qdevice_vote
      changed_when: false  # read-only
      until: __qdevice_vote.rc == 0
      retries: 30
      delay: 2
      when: not ansible_check_mode
