---
- name: Create the parent of the home directories
  b2ct.cloud.file:
    path: "{{ __batch_homes }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Create the group of the users
  ansible.builtin.group:
    name: batch

- name: Create the accounts
  ansible.builtin.user:
    name: "{{ item.name }}"
    comment: "{{ item.comment | default('') or omit }}"
    home: "{{ __batch_homes }}/{{ item.name }}"
    groups: [batch]
    append: true
    shell: /bin/bash
    # Reactivate the account if it was locked when its owner stopped being a user.
    expires: -1
  loop: "{{ batch_users }}"
  loop_control:
    label: "{{ item.name }}"

- name: Create the folder of the authorized keys
  b2ct.cloud.file:
    path: /etc/ssh/b2ct-batch
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the authorized keys
  b2ct.cloud.copy:
    dest: /etc/ssh/b2ct-batch/{{ item.name }}
    content: "{{ item.ssh_keys | join('\n') }}\n"
    owner: root
    group: root
    mode: "0644"
  loop: "{{ batch_users }}"
  loop_control:
    label: "{{ item.name }}"

- name: Lock former users
  b2ct.cloud.withdraw:
    batch_users: "{{ batch_users }}"

- name: Let sshd read the keys there
  b2ct.cloud.template:
    src: etc/ssh/sshd_config.d/02-b2ct-batch.conf.j2
    dest: /etc/ssh/sshd_config.d/02-b2ct-batch.conf
    owner: root
    group: root
    mode: "0600"
    validate: /usr/sbin/sshd -t -f %s
  notify: Reload sshd
