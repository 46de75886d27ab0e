---
- name: Run VMs as oneadmin, and set the migration ports
  b2ct.cloud.lineinfile:
    path: /etc/libvirt/qemu.conf
    regexp: ^#?\s*{{ item.key }}\s*=
    line: "{{ item.key }} = {{ item.value }}"
    owner: root
    group: root
    mode: "0600"
  loop: "{{ __opennebula_node_qemu | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  notify: Restart libvirt

# libvirt refuses to migrate between hosts with the same UUID. It takes the UUID from the firmware, but some mainboards all report the
# same one, and cloned systems share their machine-id. A new UUID does not affect running VMs.
- name: Derive libvirt's host UUID from the node's name
  b2ct.cloud.lineinfile:
    path: "{{ item }}"
    regexp: ^\s*host_uuid\s*=
    line: host_uuid = "{{ inventory_hostname | ansible.builtin.to_uuid }}"
    create: true
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __opennebula_node_daemon_files }}"
  notify: Restart libvirt

# The trailing comment marks b2ct's line, so that an admin's own line is kept.
- name: Switch AppArmor's confinement of VMs on or off
  b2ct.cloud.lineinfile:
    path: /etc/libvirt/qemu.conf
    line: 'security_driver = "none" # b2ct: opennebula_node_apparmor'
    state: "{{ opennebula_node_apparmor | ternary('absent', 'present') }}"
  when: __opennebula_node_apparmor_file | length > 0
  notify: Restart libvirt

- name: List libvirt's modular daemons
  b2ct.cloud.query:
    argv: [systemctl, list-unit-files, --no-legend, --no-pager, "virt*d*"]
  register: __opennebula_node_unit_files
  # 1: there are none.
  failed_when: __opennebula_node_unit_files.rc > 1

- name: Replace the modular daemons with libvirtd
  ansible.builtin.include_tasks: modular_daemons.yml
  when: __opennebula_node_unit_files.stdout is search(__opennebula_node_daemons)

# By default libvirtd exits after two idle minutes, and OpenNebula's probes keep restarting it.
- name: Keep libvirtd running when it is idle
  b2ct.cloud.blockinfile:
    path: /etc/systemd/system/libvirtd.service.d/b2ct.conf
    create: true
    owner: root
    group: root
    mode: "0644"
    marker: "# {mark} b2ct: no idle timeout"
    block: |
      [Service]
      Environment=LIBVIRTD_ARGS=
  register: __opennebula_node_drop_in
  notify: Restart libvirt

- name: Remove the distribution's own idle timeout
  b2ct.cloud.lineinfile:
    path: "{{ __opennebula_node_arguments_file }}"
    regexp: ^LIBVIRTD_ARGS="--timeout \d+"$
    state: absent
  when: __opennebula_node_arguments_file | length > 0
  notify: Restart libvirt

# A package of OpenNebula that has switched to the modular daemons may have masked it.
- name: Start libvirt and enable it at boot
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    masked: false
    enabled: true
    state: started
    daemon_reload: "{{ __opennebula_node_drop_in is changed }}"
  loop: "{{ __opennebula_node_units }}"

# On EL, the default network starts at boot, with virbr0, dnsmasq and IP forwarding.
- name: Switch off libvirt's default network, unless a VM uses it
  ansible.builtin.script:
    cmd: default-network.sh {{ ansible_check_mode | ternary('check', 'write') }}
    removes: /etc/libvirt/qemu/networks/autostart/default.xml
  register: __opennebula_node_default_network
  changed_when: __opennebula_node_default_network.stdout | default('') | trim | length > 0
  check_mode: false
  when: not opennebula_node_keep_default_network
