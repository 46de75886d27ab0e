---
# The tests add the services, with services.yml.
- name: Set up the cluster of the HA pair
  hosts: pair_pacemaker
  become: true
  tasks:
    # A role under `roles` would get its checks of `b2ct verify`, and those of `cluster` apply only to hypervisors.
    - name: Set up Corosync and Pacemaker
      ansible.builtin.import_role:
        name: b2ct.cloud.cluster
