---
# The tests add the services, with services.yml.
- name: Set up the cluster of the HA pair
  hosts: pair_pacemaker
  become: true
  roles:
    - role: b2ct.cloud.cluster
