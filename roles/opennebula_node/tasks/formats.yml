---
- name: Install the program that gives qemu-img a disk's recorded format
  b2ct.cloud.node_program:
    name: recorded_format
    dest: /usr/sbin/b2ct-qemu-img

- name: Put that program before the real qemu-img
  ansible.builtin.file:
    src: /usr/sbin/b2ct-qemu-img
    dest: /usr/local/bin/qemu-img
    state: link
    force: "{{ ansible_check_mode }}"
    follow: false
    owner: root
    group: root
