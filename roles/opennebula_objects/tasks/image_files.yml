---
- name: Find out which of these images OpenNebula has
  b2ct.cloud.opennebula_image:
    name: "{{ item.name }}"
    datastore: "{{ item.datastore | default(omit) }}"
    owner: "{{ item.owner | default(omit) }}"
  check_mode: true  # read-only
  changed_when: false
  when: not item.existing | default(false)
  loop: "{{ opennebula_objects_images | rejectattr('path', 'defined') | rejectattr('size', 'defined') | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    label: "{{ item.name }}"
  register: __opennebula_objects_found

- name: Import one image
  ansible.builtin.include_tasks: image_file.yml
  loop: "{{ __opennebula_objects_found.results | selectattr('id', 'defined') | selectattr('id', 'none') | map(attribute='item') }}"
  loop_control:
    loop_var: __opennebula_objects_image
    label: "{{ __opennebula_objects_image.name }}"
