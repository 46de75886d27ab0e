---
- name: Withdraw the access and the address ranges that the site no longer has
  b2ct.cloud.opennebula_record:
    objects: "{{ __opennebula_objects_all }}"
    network_attributes: >-
      {{ opennebula_objects_networks | map(attribute='attributes', default={}) | map('dict2items')
         | map('selectattr', 'key', 'in', ['VLAN_ID', 'PHYDEV', 'BRIDGE']) | map('list') | map('items2dict') | list }}
    moment: before
  when: opennebula_objects_whole_site
