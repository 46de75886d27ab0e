---
- name: Set up fencing on the control nodes
  hosts: control
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.fence
      tags: [fence]

- name: Connect the nodes to the network of virtual machines
  hosts: vm_network
  become: true
  force_handlers: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.vm_network
      tags: [vm_network]

- name: Set up the front-end of OpenNebula
  hosts: control
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_frontend
      tags: [opennebula_frontend]

- name: Let the failover pair manage the installed services
  hosts: pair_pacemaker
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker, control_ha]

- name: Set up the hypervisors
  hosts: hypervisor
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_node
      tags: [opennebula_node]

- name: Connect the hypervisors to Ceph
  hosts: ceph_client
  become: true
  gather_subset: [min]
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.ceph_client
      tags: [ceph_client]

- name: Create the site's objects in OpenNebula
  hosts: control
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_objects
      opennebula_objects_fenced_hosts: "{{ opennebula_frontend_fenced_hosts | default([]) }}"
      tags: [opennebula_objects]

- name: Set up logins with the directory and with certificates
  hosts: all:&identity
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.identity
      tags: [identity]

- name: Count what the virtual machines use
  hosts: all:&usage
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.usage
      tags: [usage]

- name: Look after idle virtual machines
  hosts: all:&idle
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.idle
      tags: [idle]
