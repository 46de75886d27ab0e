---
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
      see docs/guides/change-settings.md, The front-end and the CA
  vars:
    __opennebula_frontend_nodes: "{{ __opennebula_frontend_seen.results | default([]) }}"
    __opennebula_frontend_former: "{{ __opennebula_frontend_nodes | selectattr('has_cloud') | map(attribute='item') | list }}"
    __opennebula_frontend_busy: "{{ __opennebula_frontend_former + __opennebula_frontend_nodes | selectattr('vms') | map(attribute='item') | list }}"
  when:
    - __opennebula_frontend_busy | length > 0
    - __opennebula_frontend_former | intersect(opennebula_frontend_failover_hosts) | length == 0
  # Otherwise the role would continue, and stop the former front-end.
  any_errors_fatal: true
