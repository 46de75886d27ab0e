---
# Failed entries do not fail these tasks: objects.yml reports them after the other objects.
- name: Manage the groups
  b2ct.cloud.opennebula_group:
    entries: >-
      {{ opennebula_objects_groups
         | b2ct.cloud.opennebula_entries(['name', 'may_create', 'service', 'attributes', 'secret_attributes']) }}
  when: opennebula_objects_groups | length > 0
  register: __opennebula_objects_groups_result
  failed_when: __opennebula_objects_groups_result.problems is not defined

- name: Manage the users
  b2ct.cloud.opennebula_user:
    entries: >-
      {{ opennebula_objects_users
         | b2ct.cloud.opennebula_entries(['name', 'groups', 'auth_driver', 'enabled', 'service', 'attributes',
                                          'secret_attributes'],
                                         passwords=opennebula_objects_user_passwords) }}
  when: opennebula_objects_users | length > 0
  register: __opennebula_objects_users_result
  failed_when: __opennebula_objects_users_result.problems is not defined
  no_log: "{{ opennebula_objects_secure_logging }}"

- name: Manage the administrators of the groups
  b2ct.cloud.opennebula_group:
    entries: >-
      {{ opennebula_objects_groups | selectattr('admins', 'defined') | list
         | b2ct.cloud.opennebula_entries(['name', 'may_create', 'service', 'admins']) }}
  when: opennebula_objects_groups | selectattr('admins', 'defined') | list | length > 0
  register: __opennebula_objects_admins_result
  failed_when: __opennebula_objects_admins_result.problems is not defined
