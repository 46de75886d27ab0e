---
- name: Create the accounts
  ansible.builtin.user:
    name: "{{ item.name }}"
    comment: "{{ item.comment | default('') or omit }}"
    shell: /bin/bash
    create_home: true
    # Reactivate the account if it was locked when its owner stopped being an admin.
    expires: -1
  loop: "{{ base_admins }}"
  loop_control:
    label: "{{ item.name }}"
  register: __base_accounts

- name: Let admins use sudo
  b2ct.cloud.template:
    src: etc/sudoers.d/admin.j2
    # sudo skips files with a dot in their name.
    dest: /etc/sudoers.d/b2ct-{{ item.name | replace('.', '+') }}
    owner: root
    group: root
    mode: "0440"
    validate: /usr/sbin/visudo -cf %s
  loop: "{{ base_admins }}"
  loop_control:
    label: "{{ item.name }}"
  register: __base_sudo

- name: Create the .ssh folders
  b2ct.cloud.file:
    path: ~{{ item.name }}/.ssh
    state: directory
    owner: "{{ item.name }}"
    group: "{{ item.name }}"
    mode: "0700"
  loop: "{{ base_admins }}"
  loop_control:
    label: "{{ item.name }}"
  register: __base_key_folders
  # In check mode, a new account does not exist yet and has no home directory.
  failed_when: __base_key_folders is failed and not ansible_check_mode

- name: Replace the admins' authorized keys
  b2ct.cloud.copy:
    dest: ~{{ item.name }}/.ssh/authorized_keys
    content: "{{ item.ssh_keys | join('\n') }}\n"
    owner: "{{ item.name }}"
    group: "{{ item.name }}"
    mode: "0600"
  loop: "{{ base_admins }}"
  loop_control:
    label: "{{ item.name }}"
  when: base_ssh_keys_exclusive
  register: __base_keys
  failed_when: __base_keys is failed and not ansible_check_mode

- name: Add the admins' authorized keys
  b2ct.cloud.lineinfile:
    path: ~{{ item.0.name }}/.ssh/authorized_keys
    line: "{{ item.1 }}"
    create: true
    owner: "{{ item.0.name }}"
    group: "{{ item.0.name }}"
    mode: "0600"
  loop: "{{ base_admins | subelements('ssh_keys') }}"
  loop_control:
    label: "{{ item.0.name }}"
  when: not base_ssh_keys_exclusive
  register: __base_added_keys
  failed_when: __base_added_keys is failed and not ansible_check_mode
