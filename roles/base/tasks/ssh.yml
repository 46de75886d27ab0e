---
- name: Check whether an admin can log in with a key
  b2ct.cloud.ssh_key_logins:
    users: "{{ base_admins }}"
  register: __base_logins

- name: Refuse to disable password logins before a key works
  ansible.builtin.assert:
    that: __base_logins.usable | length > 0
    fail_msg: >-
      No admin can log in with a key on {{ inventory_hostname }}, so ssh still accepts passwords there.
      {{ __base_logins.problems | join('; ') or 'base_admins is empty' }}.
      Correct it (base_admins, or site.admins in site.yml), and run the stage base again.
    quiet: true
  # In check mode the accounts and keys of this run do not exist yet.
  when: not ansible_check_mode

- name: Refuse to lock out root while Ansible logs in as root
  ansible.builtin.assert:
    that: base_ssh_root_login != 'no' or __base_login != 'root'
    fail_msg: >-
      Ansible logs in as root on {{ inventory_hostname }}, and base_ssh_root_login is no. Log in as one of the admins
      ({{ base_admins | map(attribute='name') | join(', ') }}): --user NAME.
    quiet: true

- name: Write sshd's settings, or restore the former ones
  block:
    - name: Write the drop-in of sshd
      b2ct.cloud.template:
        src: etc/ssh/sshd_config.d/01-b2ct.conf.j2
        dest: /etc/ssh/sshd_config.d/01-b2ct.conf
        owner: root
        group: root
        mode: "0600"
        validate: /usr/sbin/sshd -t -f %s
        backup: true
      when: __base_ssh_drop_in
      register: __base_sshd
      notify: Reload sshd

    - name: Prepend the settings to sshd_config
      ansible.builtin.blockinfile:
        path: /etc/ssh/sshd_config
        block: "{{ lookup('ansible.builtin.template', 'etc/ssh/sshd_config.d/01-b2ct.conf.j2') }}"
        insertbefore: BOF
        marker: "# {mark} b2ct: sshd takes the first value it finds"
        validate: /usr/sbin/sshd -t -f %s
      when: not __base_ssh_drop_in
      register: __base_sshd_block
      notify: Reload sshd

    - name: Check sshd's whole configuration
      b2ct.cloud.query:
        argv: [/usr/sbin/sshd, -t]

  rescue:
    - name: Restore the former drop-in
      ansible.builtin.copy:
        src: "{{ __base_sshd.backup_file }}"
        remote_src: true
        dest: /etc/ssh/sshd_config.d/01-b2ct.conf
        owner: root
        group: root
        mode: "0600"
      when: __base_sshd.backup_file is defined

    - name: Remove the new drop-in
      b2ct.cloud.file:
        path: /etc/ssh/sshd_config.d/01-b2ct.conf
        state: absent
      when: __base_sshd is changed and __base_sshd.backup_file is not defined

    - name: Report why sshd refused the configuration
      ansible.builtin.fail:
        msg: >-
          sshd on {{ inventory_hostname }} refuses its new configuration; the former one was restored.
          {{ ansible_failed_result.stderr | default(ansible_failed_result.msg, true) | default('') }}

- name: Reload sshd now
  ansible.builtin.meta: flush_handlers

# Mitogen has logged in for this run, and a new login costs it seconds. Plain ssh may still use an interrupted run's connection.
- name: Test the login
  ansible.builtin.include_tasks: new_login.yml
  when: >-
    lookup('ansible.builtin.config', 'DEFAULT_STRATEGY') is not search('mitogen')
    or [__base_accounts, __base_sudo, __base_key_folders, __base_keys, __base_added_keys, __base_sshd, __base_sshd_block]
       | select('changed') | list | length > 0
