---
# A port passes nothing unless the front-end's driver has told the filter about it.
- name: Look for the port filter
  b2ct.cloud.stat:
    path: /usr/local/sbin/b2ct-port-filter
  register: __opennebula_node_filter_program

- name: Wait with the port filter until the front-end calls it
  when: not ansible_check_mode and not __opennebula_node_filter_program.stat.exists
  block:
    - name: Ask the front-ends whether their driver calls the port filter
      ansible.builtin.script:
        cmd: driver.sh
      delegate_to: "{{ item }}"
      loop: "{{ __opennebula_node_frontends }}"
      register: __opennebula_node_drivers
      changed_when: false
      failed_when: false
      ignore_unreachable: true

    - name: Refuse a front-end whose driver does not
      ansible.builtin.assert:
        that: item.rc | default(0) == 0
        fail_msg: >-
          oned on {{ item.item }} does not call the port filter yet, so new VMs would have no network: first deploy the
          stage opennebula on the control nodes, which restarts oned
        quiet: true
      loop: "{{ __opennebula_node_drivers.results }}"
      loop_control:
        label: "{{ item.item }}"
