---
- name: Refuse NICs that support too few virtual functions
  b2ct.cloud.query:
    argv: [cat, "/sys/class/net/{{ item.device }}/device/sriov_totalvfs"]
  loop: "{{ opennebula_node_virtual_functions }}"
  loop_control:
    label: "{{ item.device }}"
  register: __opennebula_node_totals
  failed_when: __opennebula_node_totals.rc != 0 or __opennebula_node_totals.stdout | int < item.count

- name: Write the unit that creates virtual functions
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-virtual-functions.service.j2
    dest: /etc/systemd/system/b2ct-virtual-functions.service
    owner: root
    group: root
    mode: "0644"
  when: opennebula_node_virtual_functions | length > 0
  notify:
    - Reload systemd
    - Create virtual functions of network cards

- name: Check whether the unit for virtual functions exists
  b2ct.cloud.stat:
    path: /etc/systemd/system/b2ct-virtual-functions.service
  register: __opennebula_node_functions_unit

- name: Create virtual functions at boot, or stop doing so
  ansible.builtin.systemd_service:
    name: b2ct-virtual-functions.service
    enabled: "{{ opennebula_node_virtual_functions | length > 0 }}"
    daemon_reload: true
  when: __opennebula_node_functions_unit.stat.exists
