---
- name: Create the folders of the storage guard
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: [/etc/b2ct, /usr/libexec/b2ct, /etc/systemd/system/opennebula.service.d]

- name: Install the scripts that the storage guard needs
  b2ct.cloud.copy:
    src: "{{ item | basename }}"
    dest: "{{ item }}"
    owner: root
    group: root
    mode: "0644"
  loop: [/usr/libexec/b2ct/lvm_fixes.rb, /usr/libexec/b2ct/lvm_staging.rb, /usr/libexec/b2ct/storage_files.sh]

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

- name: Limit the downloads of images
  ansible.builtin.import_tasks: downloads.yml

- name: Install the program that guards the storage drivers
  b2ct.cloud.node_program:
    name: storage_step
    dest: /usr/libexec/b2ct/storage_step

- name: Route the storage drivers through the guard
  b2ct.cloud.copy:
    src: "{{ item.src }}"
    dest: "{{ item.dest }}"
    owner: root
    group: root
    mode: "0644"
  loop:
    - {src: route_steps.rb, dest: /usr/libexec/b2ct/route_steps.rb}
    - {src: user_input.rb, dest: /usr/libexec/b2ct/user_input.rb}
    - {src: opennebula.service.d/b2ct-storage.conf, dest: /etc/systemd/system/opennebula.service.d/b2ct-storage.conf}
  loop_control:
    label: "{{ item.src }}"
  notify: Restart oned
