---
- name: Set up the VPN for remote workers
  hosts: "{{ query('b2ct.cloud.nodes', 'overflow') }}"
  become: true
  force_handlers: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [batch]
  roles:
    - role: b2ct.cloud.workers_vpn
      tags: [workers_vpn]

- name: Set up the batch queue
  hosts: "{{ query('b2ct.cloud.nodes', 'batch') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [batch]
  roles:
    - role: b2ct.cloud.batch

- name: Set up the compute element for grid jobs
  hosts: "{{ query('b2ct.cloud.nodes', 'grid') }}"
  become: true
  force_handlers: true
  gather_subset: [min]
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [batch, grid]
  roles:
    - role: b2ct.cloud.grid
