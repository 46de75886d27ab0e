---
- name: Install the program that validates certificates
  b2ct.cloud.node_program:
    name: x509
    dest: /usr/local/sbin/b2ct-x509

- name: Create the folders of the driver and of the revocation lists
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0750"
  loop: [/var/lib/one/remotes/auth/b2ct_x509, "{{ __identity_x509.lists }}"]

- name: Install the driver
  b2ct.cloud.copy:
    content: |
      #!/bin/sh
      exec /usr/local/sbin/b2ct-x509 login
    dest: /var/lib/one/remotes/auth/b2ct_x509/authenticate
    owner: oneadmin
    group: oneadmin
    mode: "0750"

- name: Write the CAs and the subject DNs
  b2ct.cloud.copy:
    content: "{{ __identity_x509 | to_nice_json }}\n"
    dest: /etc/b2ct/identity/x509.json
    owner: root
    group: oneadmin
    mode: "0640"

- name: Write the units that fetch the revocation lists
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-x509.service, b2ct-x509.timer]
  register: __identity_units

# On a standby, too: it needs current lists as soon as it takes over.
- name: Start the timer
  b2ct.cloud.systemd_service:
    name: b2ct-x509.timer
    daemon_reload: "{{ __identity_units is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __identity_units is changed)

- name: Fetch the revocation lists
  ansible.builtin.command:
    argv: [runuser, -u, oneadmin, --, /usr/local/sbin/b2ct-x509, fetch]
    chdir: /
  register: __identity_fetched
  changed_when: __identity_fetched.stdout | length > 0
  failed_when: false  # a web server that is down must not end the deployment; the next task reports it
  when: not ansible_check_mode

- name: Report the lists that could not be fetched
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }}: {{ __identity_fetched.stderr_lines | join('; ') }}"
  when: __identity_fetched.rc | default(0) != 0
  tags: [unfinished]
