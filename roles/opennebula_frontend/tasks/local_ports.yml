---
# These rules must be loaded before the guard's socket for restores opens.
- name: Write the rules for this node's accounts and OpenNebula's ports
  b2ct.cloud.template:
    src: etc/b2ct/local-ports.nft.j2
    dest: /etc/b2ct/local-ports.nft
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  register: __opennebula_frontend_local_rules

- name: Write the unit that loads the port rules
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-local-ports.service.j2
    dest: /etc/systemd/system/b2ct-local-ports.service
    owner: root
    group: root
    mode: "0644"
  register: __opennebula_frontend_local_unit

- name: Load the port rules now and at boot
  b2ct.cloud.systemd_service:
    name: b2ct-local-ports.service
    daemon_reload: "{{ __opennebula_frontend_local_unit is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __opennebula_frontend_local_unit is changed)

# Reload in every run: the previous run may have been killed, or somebody may have flushed the rules. nft replaces them atomically.
- name: Reload the port rules  # noqa: command-instead-of-module - the module would always report a change
  ansible.builtin.command:
    argv: [systemctl, reload, b2ct-local-ports.service]
  changed_when: __opennebula_frontend_local_rules is changed
  when: not ansible_check_mode

- name: Remove the rule of earlier releases
  b2ct.cloud.file:
    path: /etc/b2ct/fireedge.nft
    state: absent
