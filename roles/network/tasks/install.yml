---
- name: Install the network service
  b2ct.cloud.package:
    name: "{{ __network_packages }}"
    state: present

- name: Create the folder for b2ct's programs
  b2ct.cloud.file:
    path: /usr/libexec/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Install network-transaction
  b2ct.cloud.copy:
    src: "{{ item }}"
    dest: /usr/libexec/b2ct/{{ item }}
    owner: root
    group: root
    mode: "0755"
  loop: [network-runtime, network-transaction]

- name: Write the unit that undoes an unconfirmed change at boot
  b2ct.cloud.template:
    src: etc/systemd/system/b2ct-network-restore.service.j2
    dest: /etc/systemd/system/b2ct-network-restore.service
    owner: root
    group: root
    mode: "0644"
  register: __network_unit

- name: Enable the unit that undoes an unconfirmed change
  b2ct.cloud.systemd_service:
    name: b2ct-network-restore.service
    enabled: true
    daemon_reload: "{{ __network_unit is changed }}"
  when: not (ansible_check_mode and __network_unit is changed)
