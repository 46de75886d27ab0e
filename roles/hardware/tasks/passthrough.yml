---
- name: Install lspci, which OpenNebula's probe calls
  b2ct.cloud.package:
    name: pciutils

- name: Create the folder of b2ct's programs
  b2ct.cloud.file:
    path: "{{ __hardware_program | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Install the program that gives devices to vfio-pci
  b2ct.cloud.node_program:
    name: passthrough
    dest: "{{ __hardware_program }}"
    interpreter: "{{ ansible_facts['python']['executable'] }}"

# OpenNebula has libvirt leave the owners of files alone (dynamic_ownership), and oneadmin is in this group.
- name: Let VMs open the devices
  b2ct.cloud.template:
    src: etc/udev/rules.d/90-b2ct-vfio.rules.j2
    dest: "{{ __hardware_rules }}"
    owner: root
    group: root
    mode: "0644"
  notify: Apply the rules for vfio's devices

- name: Write the unit that binds the devices to vfio-pci at boot
  b2ct.cloud.template:
    src: etc/systemd/system/b2ct-passthrough.service.j2
    dest: "{{ __hardware_unit }}"
    owner: root
    group: root
    mode: "0644"
  register: __hardware_written

- name: Bind the devices to vfio-pci at boot
  ansible.builtin.systemd_service:
    name: "{{ __hardware_unit | basename }}"
    enabled: true
    daemon_reload: true
  when: not (ansible_check_mode and __hardware_written is changed)

- name: Bind the devices to vfio-pci now
  ansible.builtin.command:
    argv: [systemctl, restart, "{{ __hardware_unit | basename }}"]
  changed_when: true  # vfio-pci did not have them
  when: __hardware_devices.unbound | length > 0
  tags: [risk_restart]
