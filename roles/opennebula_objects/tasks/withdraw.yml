---
- name: Withdraw the access and the address ranges that the site no longer has
  b2ct.cloud.opennebula_record:
    objects: "{{ __opennebula_objects_all }}"
    vlan_ids: "{{ opennebula_objects_networks | map(attribute='attributes.VLAN_ID', default='') | map('string') | list }}"
    phydevs: "{{ opennebula_objects_networks | map(attribute='attributes.PHYDEV', default='') | list }}"
    bridges: "{{ opennebula_objects_networks | map(attribute='attributes.BRIDGE', default='') | list }}"
    moment: before
  when: opennebula_objects_whole_site
