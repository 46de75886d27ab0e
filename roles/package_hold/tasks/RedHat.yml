---
- name: Find the folder of dnf's plugins
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-held-packages, plugin-folder]
  register: __package_hold_plugins
  changed_when: false  # read-only

- name: Create the folders of dnf's plugins
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: ["{{ __package_hold_list | dirname }}", "{{ __package_hold_plugins.stdout }}"]
  when: not ansible_check_mode

- name: Install dnf's plugin for held packages
  b2ct.cloud.copy:
    src: b2ct_hold.py
    dest: "{{ __package_hold_plugins.stdout }}/b2ct_hold.py"
    owner: root
    group: root
    mode: "0644"
  when: not ansible_check_mode
