---
- name: Manage the quotas
  b2ct.cloud.opennebula_quota:
    owners: "{{ __opennebula_objects_owners }}"
    user: "{{ item.user | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    all_users: "{{ item.all_users | default(omit) }}"
    vm: "{{ item.vm | default(omit) }}"
    clusters: "{{ item.clusters | default(omit) }}"
    datastores: "{{ item.datastores | default(omit) }}"
    networks: "{{ item.networks | default(omit) }}"
    images: "{{ item.images | default(omit) }}"
  loop: "{{ opennebula_objects_quotas }}"
  loop_control:
    label: "{{ item.group | default(item.user) | default('all users') }}"

- name: Manage the ACL rules
  b2ct.cloud.opennebula_acl:
    owners: "{{ __opennebula_objects_owners }}"
    users: "{{ item.users }}"
    resources: "{{ item.resources }}"
    which: "{{ item.which | default(omit) }}"
    rights: "{{ item.rights }}"
  loop: "{{ opennebula_objects_acls }}"
  loop_control:
    label: "{{ item.users ~ ' ' ~ item.resources | join('+') }}"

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
