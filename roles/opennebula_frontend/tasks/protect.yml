---
- name: Refuse to leave the datastores behind
  b2ct.cloud.deployed:
    datastore_location: "{{ opennebula_frontend_settings.DATASTORE_LOCATION | default('') }}"
  register: __opennebula_frontend_deployed

# An empty cloud counts its VM IDs from 0 again, so its VMs would overwrite the disks of the old ones.
- name: Check that no node belongs to another cloud
  when:
    - opennebula_frontend_active
    - not __opennebula_frontend_deployed.has_cloud
  block:
    - name: Find the nodes that a front-end has used
      b2ct.cloud.peer:
        path: "{{ __opennebula_frontend_peer_file }}"
        close: "{{ opennebula_frontend_peers | length > 60 and item not in ansible_play_hosts_all }}"
      delegate_to: "{{ item }}"
      loop: "{{ opennebula_frontend_peers }}"
      register: __opennebula_frontend_reached

    - name: Look for VMs and front-ends
      b2ct.cloud.deployed:
        find_vms: "{{ opennebula_frontend_datastore_folder }}"
      delegate_to: "{{ item }}"
      loop: "{{ __opennebula_frontend_reached.results | selectattr('exists') | map(attribute='item') | list }}"
      register: __opennebula_frontend_seen

    - name: Refuse to start an empty cloud
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} would start an empty cloud, but there are VMs or a front-end on
          {{ __opennebula_frontend_busy | unique | join(', ') }}. Undo the edit or run b2ct restore;
          see docs/how-to/change-a-fixed-setting.md, The front-end and the CA
      vars:
        __opennebula_frontend_nodes: "{{ __opennebula_frontend_seen.results | default([]) }}"
        __opennebula_frontend_former: "{{ __opennebula_frontend_nodes | selectattr('has_cloud') | map(attribute='item') | list }}"
        __opennebula_frontend_busy: "{{ __opennebula_frontend_former + __opennebula_frontend_nodes | selectattr('vms') | map(attribute='item') | list }}"
      when:
        - __opennebula_frontend_busy | length > 0
        - __opennebula_frontend_former | intersect(opennebula_frontend_failover_hosts) | length == 0
      # The role would go on to stop the former front-end.
      any_errors_fatal: true
