---
- name: Ask the hypervisors of this run
  ansible.builtin.import_tasks: protect.yml

- name: Look for the port filter's settings
  b2ct.cloud.stat:
    path: /etc/b2ct/port-filter.json
  register: __opennebula_node_filter_settings
  when: __opennebula_node_deployed is not unreachable

# An admin who drains and deploys one hypervisor at a time would otherwise never be asked.
- name: Ask the other hypervisors before a first installation
  when: not __opennebula_node_filter_settings.stat.exists | default(true)
  block:
    - name: Check which of them are reachable
      b2ct.cloud.peer:
      delegate_to: "{{ item }}"
      loop: "{{ query('b2ct.cloud.nodes', 'hypervisor') | reject('in', ansible_play_hosts_all) | list }}"
      register: __opennebula_node_left_out

    - name: Compare the port filter's settings with their VMs
      b2ct.cloud.deployed:
        isolation: "{{ opennebula_node_closed_subnets if opennebula_node_isolate_vms == 'auto' else omit }}"
        drops_vlan_tags: "{{ __opennebula_node_drops_vlan_tags }}"
      delegate_to: "{{ item }}"
      loop: "{{ __opennebula_node_left_out.results | default([]) | selectattr('answers') | map(attribute='item') | list }}"
      any_errors_fatal: true
