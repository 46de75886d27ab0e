---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Create the folder of the settings
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Install the program that manages idle VMs
  b2ct.cloud.node_program:
    name: idle
    dest: /usr/local/sbin/b2ct-idle

- name: Write its settings
  b2ct.cloud.template:
    src: etc/b2ct/idle.json.j2
    dest: /etc/b2ct/idle.json
    owner: root
    group: oneadmin
    mode: "0640"
  no_log: "{{ idle_secure_logging }}"

- name: Write its units
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-idle.service, b2ct-idle.timer]
  register: __idle_units

- name: Check whether oned runs here
  b2ct.cloud.query:
    argv: [systemctl, is-active, opennebula]
  register: __idle_oned
  failed_when: false

- name: Start the timer together with oned
  b2ct.cloud.systemd_service:
    name: b2ct-idle.timer
    daemon_reload: "{{ __idle_units is changed }}"
    enabled: true
    state: "{{ (__idle_oned.rc == 0) | ternary('started', 'stopped') }}"
  when: not (ansible_check_mode and __idle_units is changed)
