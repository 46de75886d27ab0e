---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - grid_name | length > 0
      - grid_accounts | length > 0
      - grid_accounts | rejectattr('group', 'defined') | rejectattr('scope', 'defined') | list | length == 0
      # There are no wildcards, and in arc.conf, $EXEC{…} runs a command.
      - grid_accounts | map('dict2items') | flatten | rejectattr('value', 'match', __grid_claim) | list | length == 0
    quiet: true
    fail_msg: >-
      Set grid_name, and grid_accounts with a group or a scope for each. Values must have no spaces, quotes, * or $.

- name: Require Slurm and the certificate
  ansible.builtin.wait_for:
    path: "{{ item }}"
    timeout: 3
    msg: "{{ item }} is missing. Run the role batch, and the role tls with grid in tls_certificates, first."
  loop: [/etc/slurm/slurm.conf, "{{ grid_certificate }}/key.pem"]
  when: not ansible_check_mode

- name: Require a distribution with ARC 7
  ansible.builtin.assert:
    that: ansible_facts['distribution_release'] == 'trixie'
    quiet: true
    fail_msg: ARC 7 needs Debian 13.
