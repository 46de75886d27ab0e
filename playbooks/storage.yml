---
# For all nodes, because Ansible ends the whole run when every node of a play fails.
- name: Check that all members of the cluster answer
  hosts: "{{ query('b2ct.cloud.nodes') }}"
  become: true
  gather_facts: false
  tags: [storage, cluster, san]
  tasks:
    - name: Look for unreachable members
      ansible.builtin.include_role:
        name: b2ct.cloud.cluster
        tasks_from: members.yml
      when: "'cluster' in group_names"

    - name: Check whether the other members can go on
      ansible.builtin.include_role:
        name: b2ct.cloud.san
        tasks_from: mounted.yml
      when: "'san' in group_names and cluster_silent | default([]) | length > 0"

# SBD reads its disks before the cluster starts; those of the SAN come after it.
- name: Connect the disks of SBD
  hosts: "{{ query('b2ct.cloud.nodes', 'sbd', '&san') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tags: [storage]
  tasks:
    - name: Check the variables of the SAN
      ansible.builtin.import_role:
        name: b2ct.cloud.san
        tasks_from: variables.yml
      tags: [cluster]

    - name: Connect the disks
      ansible.builtin.import_role:
        name: b2ct.cloud.san
        tasks_from: connect.yml
      when: cluster_silent | default([]) | length == 0
      tags: [cluster]

- name: Set up the cluster and its fencing
  hosts: "{{ query('b2ct.cloud.nodes', 'cluster') }}"
  become: true
  # The roles gather the few facts that they need.
  gather_facts: false
  any_errors_fatal: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [storage]
  roles:
    - role: b2ct.cloud.cluster
      when: cluster_silent | default([]) | length == 0
      tags: [cluster]

- name: Share the disks of the SAN
  hosts: "{{ query('b2ct.cloud.nodes', 'san') }}"
  become: true
  gather_facts: false
  # If one member does not see a disk, no member may use it.
  any_errors_fatal: true
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [storage]
  roles:
    - role: b2ct.cloud.san
      when: cluster_silent | default([]) | length == 0
      tags: [san]

# Last, because a cluster with all its members has quorum without the arbitrator.
- name: Give the cluster the vote of its arbitrator
  hosts: "{{ query('b2ct.cloud.nodes', 'qdevice') }}"
  become: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [storage]
  roles:
    - role: b2ct.cloud.qdevice
      tags: [cluster, qdevice]

- name: Mount the folders of NFS servers
  hosts: "{{ query('b2ct.cloud.nodes', 'nfs_client') }}"
  become: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [storage]
  roles:
    - role: b2ct.cloud.nfs_client
      tags: [nfs_client]
