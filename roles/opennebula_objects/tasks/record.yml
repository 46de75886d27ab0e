---
- name: Record what was made, and enable the users that are back
  b2ct.cloud.opennebula_record:
    objects: "{{ __opennebula_objects_all }}"
    moment: after
  when: opennebula_objects_whole_site
