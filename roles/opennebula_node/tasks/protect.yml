---
- name: Compare the port filter's settings with this node's VMs and devices
  b2ct.cloud.deployed:
    isolation: "{{ opennebula_node_closed_subnets if opennebula_node_isolate_vms == 'auto' else omit }}"
    drops_vlan_tags: "{{ __opennebula_node_drops_vlan_tags }}"
    unfiltered_nics:
      accepted: "{{ opennebula_node_unfiltered_nics }}"
      virtual_functions: "{{ opennebula_node_virtual_functions }}"
      passthrough: "{{ hardware_passthrough | default([]) + hardware_offered_devices | default([]) }}"
  register: __opennebula_node_deployed
  failed_when: false  # with any_errors_fatal here, an unreachable node would end the run, too

# Abort the play on all nodes; otherwise a VM could migrate to one that cuts it off.
- name: Refuse what the admin has not chosen
  ansible.builtin.fail:
    msg: "{{ __opennebula_node_deployed.msg }}"
  when: __opennebula_node_deployed.has_cloud is not defined and __opennebula_node_deployed is not unreachable
  any_errors_fatal: true
