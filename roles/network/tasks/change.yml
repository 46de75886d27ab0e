---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of the distribution
  ansible.builtin.include_vars:
    file: "{{ ansible_facts['os_family'] }}.yml"

- name: Install the program that changes the network
  ansible.builtin.import_tasks: install.yml

- name: Load the InfiniBand driver
  ansible.builtin.include_tasks: infiniband.yml
  when: network_interfaces | selectattr('infiniband', 'defined') | selectattr('infiniband') | list | length > 0

- name: Compare the network with site.yml
  b2ct.cloud.network_stage:
    backend: "{{ __network_backend }}"
    files: "{{ __network_files }}"
    owned: "{{ __network_owned }}"
  register: __network_staged
  tags: [risk_network]

- name: Stop if a cluster member has refused its change
  ansible.builtin.include_tasks: refused.yml
  when:
    - __network_staged is changed
    - ansible_play_hosts_all | map('extract', hostvars) | map(attribute='__network_staged.interrupts_cluster', default=false) is any

- name: Check that the other members keep the remaining cluster links up
  ansible.builtin.include_tasks: peers.yml
  when: __network_staged.needed_addresses | length > 0

- name: Change the network, and undo the change unless it is confirmed
  ansible.builtin.include_tasks: transaction.yml
  when:
    - __network_staged is changed
    - not ansible_check_mode
