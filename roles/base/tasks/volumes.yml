---
# The installer follows these volume group tags, whichever site.yml its USB key or ISO was built from.
- name: Read the volumes and tags of the installation
  b2ct.cloud.query:
    argv: [lvs, --noheadings, --separator, ",", --options, "vg_name,lv_name,vg_tags", --select, "vg_name=~'^b2ct(_|$)'"]
  register: __base_volumes
  failed_when: false  # a server that b2ct has not installed has no such group, or no LVM; b2ct verify reports kept volumes there

- name: Set the tags of each volume group
  ansible.builtin.include_tasks: volume_tags.yml
  loop: "{{ __base_volumes.stdout_lines | default([]) | map('trim') | map('split', ',') | map('first') | unique | list }}"
  loop_control:
    loop_var: __base_group
