---
- name: Replicate the pair's volumes
  hosts: all:&ha
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  tags: [ha]
  roles:
    - role: b2ct.cloud.fence
      tags: [fence]
    - role: b2ct.cloud.drbd
      tags: [drbd]

- name: Set up failover with Heartbeat
  hosts: pair_heartbeat
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [ha]
  roles:
    - role: b2ct.cloud.pair_heartbeat
      tags: [pair_heartbeat, heartbeat]

- name: Set up failover with Pacemaker
  hosts: pair_pacemaker
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [ha]
  roles:
    - role: b2ct.cloud.cluster
      tags: [cluster]
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker, control_ha]
