---
- name: Put serveradmin behind the guard; everybody logs in to the web interface again
  b2ct.cloud.opennebula_serveradmin:
  environment: "{{ __b2ct_debug_environment | default({}) }}"
  register: __opennebula_frontend_serveradmin
  notify: "{{ __opennebula_frontend_listening | map(attribute='unit') | map('regex_replace', '^', 'Restart ') | list }}"

- name: Report the accounts that cannot act for users
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: these accounts have a driver for acting as other users, and cannot log in:
      {{ shut_out | map('join', ' with ') | join(', ') }}. Disable each of them, or name it in opennebula.server_accounts;
      see docs/guides/upgrade-b2ct.md, A portal's account
  vars:
    shut_out: >-
      {{ __opennebula_frontend_serveradmin.servers | default({}) | items | map('list')
         | reject('in', opennebula_frontend_server_accounts | items | map('list') | list) | list }}
  when: shut_out | length > 0
  tags: [unfinished]
