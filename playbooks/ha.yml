---
- name: Replicate the pair's volumes
  hosts: "{{ query('b2ct.cloud.nodes', 'ha') }}"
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
  hosts: "{{ query('b2ct.cloud.nodes', 'pair_heartbeat') }}"
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [ha]
  roles:
    - role: b2ct.cloud.pair_heartbeat
      tags: [pair_heartbeat]

- name: Set up failover with Pacemaker
  hosts: "{{ query('b2ct.cloud.nodes', 'pair_pacemaker') }}"
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [ha]
  roles:
    - role: b2ct.cloud.cluster
      tags: [cluster]
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker]
