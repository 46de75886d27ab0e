---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Install the program b2ct-{{ companion_name }}
  b2ct.cloud.node_program:
    name: "{{ companion_name | replace('-', '_') }}"
    dest: /usr/local/sbin/b2ct-{{ companion_name }}

- name: Write the settings of b2ct-{{ companion_name }}
  b2ct.cloud.template:
    src: etc/b2ct/companion.json.j2
    dest: /etc/b2ct/{{ companion_name }}.json
    owner: root
    group: root
    mode: "0600"
  diff: false
  no_log: "{{ companion_secure_logging }}"

- name: Write the unit of b2ct-{{ companion_name }}
  b2ct.cloud.config_file:
    src: etc/systemd/system/companion.service.j2
    dest: /etc/systemd/system/b2ct-{{ companion_name }}.service
    owner: root
    group: root
    mode: "0644"
  register: __companion_unit

# Not a handler: this role runs several times in a play, and the files' timestamps also reveal a restart that a killed run has missed.
- name: Decide whether to start, restart or stop b2ct-{{ companion_name }}
  ansible.builtin.script: state.sh {{ companion_name }}
  register: __companion_state
  changed_when: false
  check_mode: false

- name: Start together with oned b2ct-{{ companion_name }}
  b2ct.cloud.systemd_service:
    name: b2ct-{{ companion_name }}.service
    daemon_reload: "{{ __companion_state.stdout | trim != 'started' }}"
    enabled: true
    state: "{{ __companion_state.stdout | trim }}"
  when: not (ansible_check_mode and __companion_unit is changed)

- name: Wait for the first round of b2ct-{{ companion_name }}
  ansible.builtin.wait_for:
    path: /run/b2ct-{{ companion_name }}/state.json
    timeout: 600
    msg: "b2ct-{{ companion_name }} does not work; see: journalctl -u b2ct-{{ companion_name }}"
  when: __companion_state.stdout | trim == 'restarted' and not ansible_check_mode
