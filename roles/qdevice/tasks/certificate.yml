---
- name: Read the arbitrator's CA certificate
  ansible.builtin.slurp:
    src: "{{ __qdevice_ca_file }}"
  delegate_to: "{{ qdevice_arbitrator }}"
  register: __qdevice_ca

- name: Read which CA has signed this member's certificate
  ansible.builtin.slurp:
    src: "{{ __qdevice_record_file }}"
  register: __qdevice_recorded
  failed_when: false  # a new member has none

- name: Enrol a member that the arbitrator would not accept
  when: __qdevice_recorded.content | default('') | b64decode != __qdevice_record and not ansible_check_mode
  block:
    - name: Create a key and a certificate request
      ansible.builtin.command:
        argv: [sh, -c, "{{ __qdevice_member_script }}", member.sh, request, "{{ qdevice_cluster }}"]
        expand_argument_vars: false
        stdin: "{{ __qdevice_ca.content }}"
      register: __qdevice_request
      changed_when: true

    - name: Sign the request
      ansible.builtin.command:
        argv: [sh, -c, "{{ __qdevice_arbitrator_script }}", arbitrator.sh, sign, "{{ qdevice_cluster }}"]
        expand_argument_vars: false
        stdin: "{{ __qdevice_request.stdout }}"
      delegate_to: "{{ qdevice_arbitrator }}"
      throttle: 1  # the CA has one serial number file, and one output file
      register: __qdevice_signed
      changed_when: true

    - name: Import the certificate
      ansible.builtin.command:
        argv: [sh, -c, "{{ __qdevice_member_script }}", member.sh, import]
        expand_argument_vars: false
        stdin: "{{ __qdevice_signed.stdout }}"
      changed_when: true

- name: Record which CA has signed this member's certificate
  b2ct.cloud.copy:
    content: "{{ __qdevice_record }}"
    dest: "{{ __qdevice_record_file }}"
    owner: root
    group: root
    mode: "0600"
