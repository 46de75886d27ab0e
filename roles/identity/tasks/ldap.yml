---
- name: Write the CA certificate of the LDAP servers
  b2ct.cloud.copy:
    content: "{{ identity_ldap.authority }}\n"
    dest: "{{ __identity_ca_file }}"
    owner: root
    group: root
    mode: "0644"
  when: identity_ldap.authority is defined

- name: Keep the driver's former settings
  ansible.builtin.command:
    argv: [cp, -p, /etc/one/auth/ldap_auth.conf, /etc/one/auth/ldap_auth.conf.before-b2ct]
    creates: /etc/one/auth/ldap_auth.conf.before-b2ct
    removes: /etc/one/auth/ldap_auth.conf

- name: Keep other users from reading a password in the former settings
  ansible.builtin.command:
    argv: [find, /etc/one/auth/ldap_auth.conf.before-b2ct, -perm, /o=rwx, -exec, chmod, o=, "{}", ";", -print]
    removes: /etc/one/auth/ldap_auth.conf.before-b2ct
  register: __identity_closed
  changed_when: __identity_closed.stdout is match('/')

# The driver reads its files at each login.
- name: Configure the driver
  b2ct.cloud.template:
    src: etc/one/auth/ldap_auth.conf.j2
    dest: /etc/one/auth/ldap_auth.conf
    owner: root
    group: oneadmin
    mode: "0640"
  no_log: "{{ identity_secure_logging }}"

- name: Create the folder of the driver for first logins
  b2ct.cloud.file:
    path: /var/lib/one/remotes/auth/b2ct_ldap
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0750"

- name: Install the driver for first logins
  b2ct.cloud.node_program:
    name: ldap_login
    dest: /var/lib/one/remotes/auth/b2ct_ldap/authenticate
    group: oneadmin
    mode: "0750"

- name: Install the program that checks the directory
  b2ct.cloud.copy:
    src: directory.rb
    dest: /usr/local/sbin/b2ct-directory
    owner: root
    group: root
    mode: "0755"

- name: Map the groups
  ansible.builtin.import_tasks: groups.yml

- name: Check the directory
  ansible.builtin.command:
    argv: [runuser, -u, oneadmin, --, /usr/local/sbin/b2ct-directory]
    chdir: /
  register: __identity_checked
  changed_when: false
  failed_when: false  # a directory that is down must not end the deployment; the next task reports it
  when: not ansible_check_mode

- name: Report what is wrong with the directory
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }}: {{ __identity_checked.stderr_lines | join('; ') }}"
  when: __identity_checked.rc | default(0) != 0
  tags: [unfinished]
