---
- name: Write rOCCI-server's firewall
  b2ct.cloud.template:
    src: etc/b2ct/rocci.nft.j2
    dest: "{{ __rocci_rules }}"
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  notify: Load rOCCI-server's firewall

- name: Write the unit of the firewall
  b2ct.cloud.template:
    src: etc/systemd/system/b2ct-rocci-firewall.service.j2
    dest: /etc/systemd/system/b2ct-rocci-firewall.service
    owner: root
    group: root
    mode: "0644"
  notify:
    - Reload systemd
    - Load rOCCI-server's firewall

- name: Install the gate that checks logins
  b2ct.cloud.node_program:
    name: rocci_gate
    dest: /usr/local/sbin/b2ct-rocci-gate
  notify: Restart rOCCI-server's gate

- name: Write the unit of the gate
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-rocci-gate.service.j2
    dest: /etc/systemd/system/b2ct-rocci-gate.service
    owner: root
    group: root
    mode: "0644"
  register: __rocci_gate_unit
  notify:
    - Reload systemd
    - Restart rOCCI-server's gate

- name: Write rOCCI-server's unit
  b2ct.cloud.config_file:
    src: etc/systemd/system/rocci.service.j2
    dest: "{{ __rocci_unit_file }}"
    owner: root
    group: root
    mode: "0644"
  register: __rocci_unit
  notify:
    - Reload systemd
    - Restart rOCCI-server

- name: Reload systemd now
  ansible.builtin.meta: flush_handlers

- name: Start rOCCI-server and enable it at boot
  b2ct.cloud.systemd_service:
    name: rocci.service
    enabled: true
    state: started
  when: not (ansible_check_mode and __rocci_unit.changed)

- name: Start the gate
  b2ct.cloud.systemd_service:
    name: b2ct-rocci-gate.service
    state: started
  when: not (ansible_check_mode and __rocci_gate_unit.changed)

- name: Find the root file systems of earlier versions
  ansible.builtin.find:
    paths: "{{ __rocci_home }}"
    file_type: directory
    excludes: "{{ __rocci_sha256 }}"
  register: __rocci_earlier

- name: Remove the earlier root file systems
  b2ct.cloud.file:
    path: "{{ item.path }}"
    state: absent
  loop: "{{ __rocci_earlier.files }}"
  loop_control:
    label: "{{ item.path }}"

- name: Allow nginx in SELinux to listen on the port and to reach the service
  b2ct.cloud.selinux:
    ports: "{{ {rocci_port | string: 'http_port_t'} }}"
    policies:
      b2ct_rocci: "{{ lookup('ansible.builtin.file', 'b2ct_rocci.cil') }}"

- name: Configure nginx for rOCCI-server
  b2ct.cloud.template:
    src: etc/nginx/conf.d/b2ct-rocci.conf.j2
    dest: "{{ __rocci_snippet }}"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ __rocci_snippet | b2ct.cloud.validation_for }}"
  when: not (ansible_check_mode and __rocci_unit.changed)
  notify:
    - Check nginx's configuration
    - Reload nginx for rOCCI-server

- name: Start nginx and enable it at boot
  b2ct.cloud.systemd_service:
    name: nginx
    enabled: true
    state: started
  when: not (ansible_check_mode and __rocci_unit.changed)
