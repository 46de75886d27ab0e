---
- name: Manage the clusters
  b2ct.cloud.opennebula_cluster:
    endpoint: "{{ opennebula_objects_endpoint }}"
    auth_file: "{{ opennebula_objects_auth_file }}"
    ca_file: "{{ opennebula_objects_ca_file or omit }}"
    name: "{{ item.name }}"
    template: "{{ item.attributes | default(omit) }}"
  loop: "{{ opennebula_objects_clusters }}"
  loop_control:
    label: "{{ item.name }}"
