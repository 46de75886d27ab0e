---
- name: Create the folder for b2ct's programs
  b2ct.cloud.file:
    path: /usr/libexec/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the bridge program with the current peers
  ansible.builtin.import_tasks: peers.yml

- name: Write its unit
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-vm-network.service.j2
    dest: /etc/systemd/system/b2ct-vm-network.service
    owner: root
    group: root
    mode: "0644"
  register: __vm_network_unit
  notify: Connect the bridge again

- name: Create the bridge now and at boot
  b2ct.cloud.systemd_service:
    name: b2ct-vm-network.service
    enabled: true
    state: started
  when: not (ansible_check_mode and __vm_network_unit is changed)
