---
- name: Write the list of held packages
  b2ct.cloud.template:
    src: list.j2
    dest: "{{ __package_hold_list }}"
    owner: root
    group: root
    mode: "0644"
