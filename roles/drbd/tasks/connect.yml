---
- name: Adjust the running volumes
  block:
    - name: Compare the running volumes with their configuration
      b2ct.cloud.query:
        argv: [drbdadm, --dry-run, adjust, "{{ item.name }}"]
      loop: "{{ drbd_resources }}"
      loop_control:
        label: "{{ item.name }}"
      register: __drbd_differs
      failed_when: __drbd_differs.rc != 0 and not ansible_check_mode
      no_log: "{{ drbd_secure_logging }}"

    - name: Apply the configuration
      ansible.builtin.command:
        argv: [drbdadm, adjust, "{{ item.item.name }}"]
      loop: "{{ __drbd_differs.results }}"
      loop_control:
        label: "{{ item.item.name }}"
      when: item.stdout | trim != ''
      changed_when: true  # there was a difference
      tags: [risk_network]
      no_log: "{{ drbd_secure_logging }}"
  rescue:
    # drbdadm quotes the command that has failed.
    - name: Report DRBD's error without the secret
      ansible.builtin.fail:
        msg: >-
          {{ ansible_failed_result.results | default([]) | map(attribute='stderr', default='') | join(' ') | trim
             | regex_replace('shared-secret.*', 'shared-secret ...') | default('drbdadm has failed.', true) }}

- name: Start DRBD's unit
  b2ct.cloud.systemd_service:
    name: drbd
    state: started
  when:
    - drbd_engine == 'heartbeat'
    - not ansible_check_mode
