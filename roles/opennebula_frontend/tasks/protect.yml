---
- name: Refuse a datastore location that would abandon existing data
  b2ct.cloud.deployed:
    datastore_location: "{{ opennebula_frontend_settings.DATASTORE_LOCATION | default('') }}"
  register: __opennebula_frontend_deployed

# An empty cloud counts its VM IDs from 0 again, so its VMs would overwrite the disks of the old ones.
- name: Check that no node belongs to another cloud
  ansible.builtin.include_tasks: empty_cloud.yml
  when:
    - opennebula_frontend_active
    - not __opennebula_frontend_deployed.has_cloud

- name: Check that another database server has the cloud's data
  ansible.builtin.include_tasks: empty_database.yml
  when:
    - opennebula_frontend_active
    - __opennebula_frontend_deployed.has_cloud
    - opennebula_frontend_db_backend == 'mysql'
    - __opennebula_frontend_deployed.database_server not in ['', opennebula_frontend_db_server]
