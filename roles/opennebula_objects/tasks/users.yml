---
- name: Manage the groups
  b2ct.cloud.opennebula_group:
    name: "{{ item.name }}"
    template: "{{ opennebula_objects_groups[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_groups | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"

- name: Manage the users
  b2ct.cloud.opennebula_user:
    name: "{{ item.name }}"
    password: "{{ opennebula_objects_user_passwords[item.name] | default(omit) }}"
    groups: "{{ item.groups | default(omit) }}"
    auth_driver: "{{ item.auth_driver | default(omit) }}"
    enabled: "{{ item.enabled | default(omit) }}"
    template: "{{ opennebula_objects_users[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_users | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"
  no_log: "{{ opennebula_objects_secure_logging }}"

- name: Manage the administrators of the groups
  b2ct.cloud.opennebula_group:
    name: "{{ item.name }}"
    admins: "{{ item.admins }}"
  loop: "{{ opennebula_objects_groups | selectattr('admins', 'defined') | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    label: "{{ item.name }}"
