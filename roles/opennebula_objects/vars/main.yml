---
# The hosts that oned logs in to, and that Ansible knows.
__opennebula_objects_dummies: "{{ opennebula_objects_hosts | selectattr('drivers', 'defined') | selectattr('drivers', 'eq', 'dummy') | list }}"
__opennebula_objects_machines: >-
  {{ opennebula_objects_hosts | reject('in', __opennebula_objects_dummies) | map(attribute='name') | select('in', groups['all']) | list }}
__opennebula_objects_host_keys: [name, cluster, status, drivers, attributes, secret_attributes]
__opennebula_objects_host_entries: >-
  {{ opennebula_objects_hosts | map('dict2items') | map('selectattr', 'key', 'in', __opennebula_objects_host_keys)
     | map('list') | map('items2dict') | list }}
__opennebula_objects_not_ready: "{{ __opennebula_objects_asked.results | rejectattr('exists') | map(attribute='item') | list }}"
# Ansible prints each loop item with its result, and attributes may hold secrets. Combining an item with this value empties them.
__opennebula_objects_no_attributes: {attributes: {}}
__opennebula_objects_all:
  clusters: "{{ opennebula_objects_clusters | map('combine', __opennebula_objects_no_attributes) | list }}"
  hosts: "{{ opennebula_objects_hosts | map('combine', __opennebula_objects_no_attributes) | list }}"
  datastores: "{{ opennebula_objects_datastores | map('combine', __opennebula_objects_no_attributes) | list }}"
  security_groups: "{{ opennebula_objects_security_groups | map('combine', __opennebula_objects_no_attributes) | list }}"
  networks: "{{ opennebula_objects_networks | map('combine', __opennebula_objects_no_attributes) | list }}"
  images: "{{ opennebula_objects_images | map('combine', __opennebula_objects_no_attributes) | list }}"
  templates: "{{ opennebula_objects_templates | map('combine', __opennebula_objects_no_attributes) | list }}"
  groups: "{{ opennebula_objects_groups | map('combine', __opennebula_objects_no_attributes) | list }}"
  users: "{{ opennebula_objects_users | map('combine', __opennebula_objects_no_attributes) | list }}"
  hooks: "{{ opennebula_objects_hooks | map('combine', __opennebula_objects_no_attributes) | list }}"
  backup_jobs: "{{ opennebula_objects_backup_jobs | map('combine', __opennebula_objects_no_attributes) | list }}"
  quotas: "{{ opennebula_objects_quotas }}"
  acls: "{{ opennebula_objects_acls }}"
__opennebula_objects_failed_entries: >-
  {{ __opennebula_objects_groups_result.problems | default([])
     + __opennebula_objects_users_result.problems | default([])
     + __opennebula_objects_admins_result.problems | default([])
     + __opennebula_objects_templates_result.problems | default([])
     + __opennebula_objects_quotas_result.problems | default([])
     + __opennebula_objects_acls_result.problems | default([]) }}
__opennebula_objects_owners:
  security_groups: "{{ opennebula_objects_security_groups | selectattr('owner', 'defined') | items2dict(key_name='name', value_name='owner') }}"
  networks: "{{ opennebula_objects_networks | selectattr('owner', 'defined') | items2dict(key_name='name', value_name='owner') }}"
  images: "{{ opennebula_objects_images | selectattr('owner', 'defined') | items2dict(key_name='name', value_name='owner') }}"
  templates: "{{ opennebula_objects_templates | selectattr('owner', 'defined') | items2dict(key_name='name', value_name='owner') }}"
  backup_jobs: "{{ opennebula_objects_backup_jobs | selectattr('owner', 'defined') | items2dict(key_name='name', value_name='owner') }}"
