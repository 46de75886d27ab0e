---
# b2ct-guard filters API calls to oned; see docs/reference/api-filter.md. It is socket-activated, so an HA pair need not manage it.
- name: Install nftables and the library with which the guard decrypts tokens
  b2ct.cloud.package:
    name: [python3-cryptography, nftables]
    state: present

- name: Create the folders of the guard's driver and of the services' drop-ins
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: >-
    {{ ['/etc/b2ct', '/usr/libexec/b2ct', '/var/lib/one/remotes/auth/server_b2ct']
       + __opennebula_frontend_listening | map(attribute='unit') | map('regex_replace', '^(.*)$', '/etc/systemd/system/\1.service.d') | list }}

- name: Write the allow list
  b2ct.cloud.copy:
    content: "{{ __opennebula_frontend_allow_list.text }}"
    dest: /etc/b2ct/allow-list.txt
    owner: root
    group: root
    mode: "0644"
  notify: Restart the guard

- name: Install the guard
  b2ct.cloud.node_program:
    name: guard
    dest: /usr/local/sbin/b2ct-guard
  notify: Restart the guard

- name: Install the auth driver that accepts only logins verified by the guard
  b2ct.cloud.copy:
    src: authenticate.sh
    dest: /var/lib/one/remotes/auth/server_b2ct/authenticate
    owner: root
    group: root
    mode: "0755"

- name: Make OneFlow act with the rights of each service's owner
  b2ct.cloud.copy:
    src: oneflow_owner.rb
    dest: /usr/libexec/b2ct/oneflow_owner.rb
    owner: root
    group: root
    mode: "0644"
  notify: Restart opennebula-flow

# OpenNebula's programs fall back to oneadmin's credentials unless ONE_AUTH names a regular file. These credentials never match,
# because no account name contains a space.
- name: Write invalid default credentials for FireEdge's subprocesses
  b2ct.cloud.copy:
    content: |
      no login:none
    dest: /etc/b2ct/no-login
    owner: root
    group: root
    mode: "0644"

- name: Write the guard's units
  b2ct.cloud.config_file:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-guard.socket, b2ct-guard.service]
  register: __opennebula_frontend_guard_units
  notify: Restart the guard

- name: Route the API calls of the services' subprocesses through the guard
  b2ct.cloud.config_file:
    src: etc/systemd/system/opennebula-guard.conf.j2
    dest: /etc/systemd/system/{{ item.unit }}.service.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __opennebula_frontend_listening }}"
  loop_control:
    label: "{{ item.unit }}"
  register: __opennebula_frontend_drop_ins
  notify: Restart {{ item.unit }}

- name: Route the services' API calls through the guard
  b2ct.cloud.lineinfile:
    path: /etc/one/{{ item.file }}
    regexp: ^{{ key }}\s*:(\s|$)
    line: "{{ key }}: {{ __opennebula_frontend_guard }}{{ (item.unit in __opennebula_frontend_relaying) | ternary('/relayed', '') }}"
    owner: root
    group: oneadmin
    mode: "0640"
  vars:
    # Ruby's files have a colon before each key.
    key: "{{ (item.key is match(':')) | ternary(':', '') }}one_xmlrpc"
  loop: "{{ __opennebula_frontend_listening }}"
  loop_control:
    label: "{{ item.file }}"
  notify: Restart {{ item.unit }}

- name: Close OpenNebula's ports to the other accounts of this node
  ansible.builtin.import_tasks: local_ports.yml

- name: Open the guard's sockets
  b2ct.cloud.systemd_service:
    name: b2ct-guard.socket
    daemon_reload: "{{ __opennebula_frontend_guard_units is changed or __opennebula_frontend_drop_ins is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __opennebula_frontend_guard_units is changed)

- name: Check whether the guard's newest socket is open
  b2ct.cloud.query:
    argv: [ss, --no-header, --listening, --tcp, --numeric, src, "{{ __opennebula_frontend_restores | urlsplit('netloc') }}"]
  register: __opennebula_frontend_newest_socket

# Earlier releases had fewer sockets. Restarting the socket unit also restarts the guard.
- name: Open the guard's newest socket
  ansible.builtin.systemd_service:
    name: b2ct-guard.socket
    daemon_reload: true
    state: restarted
  when:
    - __opennebula_frontend_newest_socket.stdout | length == 0
    - not ansible_check_mode
