---
# First, because b2ct prune recognises the CE by these files.
- name: Confine ARC's services
  b2ct.cloud.config_file:
    src: etc/systemd/system/arc-arex.service.d/b2ct.conf.j2
    dest: /etc/systemd/system/{{ item }}.service.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  loop: [arc-arex, arc-arex-ws]
  notify: Restart ARC

- name: Create the account of the gate
  ansible.builtin.user:
    name: b2ct-grid-gate
    system: true
    home: /nonexistent
    create_home: false
    shell: /usr/sbin/nologin

- name: Install the program that checks tokens
  b2ct.cloud.node_program:
    name: grid_gate
    dest: /usr/local/sbin/b2ct-grid-gate
  notify: Restart the gate

- name: Create the key with which it signs tokens for ARC
  ansible.builtin.command:
    argv: [openssl, genpkey, -quiet, -algorithm, RSA, -out, /etc/b2ct/grid/gate.key]
    creates: /etc/b2ct/grid/gate.key
  notify: [Restart the gate, Restart ARC]

- name: Write the accounts and bans
  b2ct.cloud.copy:
    content: |
      {{ {'accounts': grid_accounts, 'banned': grid_banned | map('string') | list,
          'needs_ban_list': grid_ban_list | length > 0, 'proxies': grid_proxies} | to_nice_json }}
    dest: /etc/b2ct/grid/gate.json
    owner: root
    group: root
    mode: "0600"
  notify: Restart the gate

- name: Write the units between nginx and ARC
  b2ct.cloud.config_file:
    src: etc/{{ item }}.j2
    dest: /etc/{{ item }}
    owner: root
    group: root
    mode: "0644"
  register: __grid_gate_files
  loop:
    - systemd/system/b2ct-grid-gate.service
    - systemd/system/b2ct-grid-relay.service
    - systemd/system/b2ct-grid-relay.socket
  notify: [Restart the gate, Restart ARC]

- name: Configure nginx for ARC
  b2ct.cloud.config_file:
    src: etc/nginx/conf.d/b2ct-grid.conf.j2
    dest: /etc/nginx/conf.d/b2ct-grid.conf
    owner: root
    group: root
    mode: "0644"
    validate: "{{ '/etc/nginx/conf.d/b2ct-grid.conf' | b2ct.cloud.validation_for }}"
  notify: [Restart the gate, Restart ARC]
