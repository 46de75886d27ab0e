---
- name: Manage the clusters
  b2ct.cloud.opennebula_cluster:
    name: "{{ item.name }}"
    template: "{{ opennebula_objects_clusters[__opennebula_objects_index].attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
  loop: "{{ opennebula_objects_clusters | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    index_var: __opennebula_objects_index
    label: "{{ item.name }}"
