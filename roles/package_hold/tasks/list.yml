---
- name: Write the list of held packages
  ansible.builtin.template:
    src: list.j2
    dest: "{{ __package_hold_list }}"
    owner: root
    group: root
    mode: "0644"
