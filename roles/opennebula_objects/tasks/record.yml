---
- name: Record what was made, and enable the users that are back
  b2ct.cloud.opennebula_record:
    endpoint: "{{ opennebula_objects_endpoint }}"
    auth_file: "{{ opennebula_objects_auth_file }}"
    ca_file: "{{ opennebula_objects_ca_file or omit }}"
    objects: "{{ __opennebula_objects_all }}"
    moment: after
  when: opennebula_objects_whole_site
