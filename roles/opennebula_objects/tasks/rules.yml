---
- name: Manage the quotas
  b2ct.cloud.opennebula_quota:
    owners: "{{ __opennebula_objects_owners }}"
    entries: >-
      {{ opennebula_objects_quotas
         | b2ct.cloud.opennebula_entries(['user', 'group', 'all_users', 'vm', 'clusters', 'datastores', 'networks', 'images']) }}
  when: opennebula_objects_quotas | length > 0
  register: __opennebula_objects_quotas_result
  failed_when: __opennebula_objects_quotas_result.problems is not defined

- name: Keep the default quota finite
  b2ct.cloud.opennebula_default_quota:
    owners: "{{ __opennebula_objects_owners }}"
    vm: "{{ opennebula_objects_default_quota.vm | default(omit) }}"
    each_datastore: "{{ opennebula_objects_default_quota.each_datastore | default(omit) }}"
    each_network: "{{ opennebula_objects_default_quota.each_network | default(omit) }}"
    quotas: "{{ opennebula_objects_quotas }}"
    exempt_users: "{{ opennebula_objects_users | selectattr('service', 'defined') | selectattr('service') | map(attribute='name') | list }}"

- name: Manage the ACL rules
  b2ct.cloud.opennebula_acl:
    owners: "{{ __opennebula_objects_owners }}"
    entries: >-
      {{ opennebula_objects_acls
         | b2ct.cloud.opennebula_entries(['users', 'resources', 'which', 'rights']) }}
  when: opennebula_objects_acls | length > 0
  register: __opennebula_objects_acls_result
  failed_when: __opennebula_objects_acls_result.problems is not defined

- name: Manage the hooks
  b2ct.cloud.opennebula_hook:
    name: "{{ item.name }}"
    type: "{{ item.type | default(omit) }}"
    resource: "{{ item.resource | default(omit) }}"
    event: "{{ item.event | default(omit) }}"
    resource_state: "{{ item.state | default(omit) }}"
    lcm_state: "{{ item.lcm_state | default(omit) }}"
    call: "{{ item.call | default(omit) }}"
    command: "{{ item.command | default(omit) }}"
    arguments: "{{ item.arguments | default(omit) }}"
    arguments_stdin: "{{ item.arguments_stdin | default(omit) }}"
    remote: "{{ item.remote | default(omit) }}"
    template: "{{ opennebula_objects_hooks[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  when: item.consent_hint is not defined
  loop: "{{ opennebula_objects_hooks | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"
