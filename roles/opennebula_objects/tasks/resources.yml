---
- name: Manage the datastores
  b2ct.cloud.opennebula_datastore:
    name: "{{ item.name }}"
    type: "{{ item.type | default(omit) }}"
    ds_mad: "{{ item.ds_mad | default(omit) }}"
    tm_mad: "{{ item.tm_mad | default(omit) }}"
    update_tm_mad: "{{ item.update_tm_mad | default(omit) }}"
    change_with: "{{ item.change_with | default(omit) }}"
    driver_template: "{{ item.driver_attributes | default(omit) }}"
    only_registered_bridges: "{{ item.only_registered_bridges | default(omit) }}"
    excluded_system_drivers: "{{ item.excluded_system_drivers | default(omit) }}"
    clusters: "{{ item.clusters | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    mode: "{{ item.mode | default(omit) }}"
    template: "{{ opennebula_objects_datastores[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_datastores | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"
  register: __opennebula_objects_stored

- name: Add new system datastores to the lists of compatible ones  # noqa: no-handler - images and VMs follow
  b2ct.cloud.opennebula_datastore:
    name: "{{ item.name }}"
    excluded_system_drivers: "{{ item.excluded_system_drivers }}"
  loop: "{{ opennebula_objects_datastores | map('combine', __opennebula_objects_no_attributes) | selectattr('excluded_system_drivers', 'defined') }}"
  loop_control:
    label: "{{ item.name }}"
  when: __opennebula_objects_stored is changed and not ansible_check_mode

- name: Manage the security groups
  b2ct.cloud.opennebula_security_group:
    owners: "{{ __opennebula_objects_owners }}"
    name: "{{ item.name }}"
    description: "{{ item.description | default(omit) }}"
    rules: "{{ item.rules | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    mode: "{{ item.mode | default(omit) }}"
    template: "{{ opennebula_objects_security_groups[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_security_groups | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"

- name: Manage the virtual networks
  b2ct.cloud.opennebula_network:
    owners: "{{ __opennebula_objects_owners }}"
    name: "{{ item.name }}"
    vn_mad: "{{ item.vn_mad | default(omit) }}"
    bridge: "{{ item.bridge | default(omit) }}"
    reserved_ids: "{{ item.reserved_ids | default(omit) }}"
    clusters: "{{ item.clusters | default(omit) }}"
    security_groups: "{{ item.security_groups | default(omit) }}"
    address_ranges: "{{ item.ranges | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    mode: "{{ item.mode | default(omit) }}"
    template: "{{ opennebula_objects_networks[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_networks | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"

- name: Import the images whose files are on the workstation
  ansible.builtin.import_tasks: image_files.yml
  when: not ansible_check_mode

- name: Manage the images
  b2ct.cloud.opennebula_image:
    name: "{{ item.name }}"
    datastore: "{{ item.datastore | default(omit) }}"
    type: "{{ item.type | default(omit) }}"
    path: "{{ item.path | default(omit) }}"
    size: "{{ item.size | default(omit) }}"
    format: "{{ item.format | default(omit) }}"
    persistent: "{{ item.persistent | default(omit) }}"
    existing: "{{ item.existing | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    mode: "{{ item.mode | default(omit) }}"
    template: "{{ opennebula_objects_images[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
    wait_timeout: "{{ opennebula_objects_image_timeout }}"
  loop: "{{ opennebula_objects_images | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"

- name: Manage the templates of VMs
  b2ct.cloud.opennebula_template:
    entries: >-
      {{ opennebula_objects_templates
         | b2ct.cloud.opennebula_entries(['name', 'owner', 'group', 'mode', 'system_drivers', 'attributes', 'secret_attributes'],
                                         defaults={'system_drivers': []}) }}
  when: opennebula_objects_templates | length > 0
  register: __opennebula_objects_templates_result
  failed_when: __opennebula_objects_templates_result.problems is not defined

- name: Manage the backup jobs
  b2ct.cloud.opennebula_backup_job:
    name: "{{ item.name }}"
    datastore: "{{ item.datastore | default(omit) }}"
    machines: "{{ item.machines | default(omit) }}"
    keep: "{{ item.keep | default(omit) }}"
    time: "{{ item.time | default(omit) }}"
    days: "{{ item.days | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.group | default(omit) }}"
    mode: "{{ item.mode | default(omit) }}"
    template: "{{ opennebula_objects_backup_jobs[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_backup_jobs | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"
