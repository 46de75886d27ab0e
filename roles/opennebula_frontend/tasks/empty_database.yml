---
# The mariadb role cannot check this: the old server may have left the inventory, and a restore needs an empty database.
- name: Look for OpenNebula's tables on the new server, if it is in the inventory
  b2ct.cloud.peer:
    path: "{{ __opennebula_frontend_table_file }}"
  delegate_to: "{{ item }}"
  loop: >-
    {{ [inventory_hostname] if opennebula_frontend_db_server in ['localhost', '127.0.0.1']
       else [opennebula_frontend_db_server] if opennebula_frontend_db_server in hostvars
       else hostvars | map('extract', hostvars) | selectattr('ansible_host', 'defined')
            | selectattr('ansible_host', 'eq', opennebula_frontend_db_server) | map(attribute='inventory_hostname') | list }}
  register: __opennebula_frontend_tables

- name: Refuse to give oned an empty database
  ansible.builtin.fail:
    msg: >-
      OpenNebula's database would move from {{ __opennebula_frontend_deployed.database_server }} to {{ opennebula_frontend_db_server }},
      but its tables were not found there. Undo the edit, or see docs/guides/change-settings.md, The database
  when: __opennebula_frontend_tables.results | default([]) | rejectattr('exists') | list | length > 0
  any_errors_fatal: true
