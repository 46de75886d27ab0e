---
# With another first control node, oned would be stopped on the former one.
- name: Refuse a change of the first control node
  hosts: "{{ query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
  become: true
  gather_facts: false
  tags: [opennebula, opennebula_frontend, opennebula_node]
  vars:
    b2ct_guard: true  # b2ct deploy skips this play
  tasks:
    - name: Look for the site CA
      ansible.builtin.include_role:
        name: b2ct.cloud.tls
        tasks_from: protect.yml
        rolespec_validate: false
      when: query('b2ct.cloud.nodes', 'control') | length > 1

- name: Refuse to cut off VMs unasked
  hosts: "{{ query('b2ct.cloud.nodes', 'hypervisor') }}"
  ignore_unreachable: true  # or a site's only hypervisor would end the run for the control nodes
  become: true
  gather_facts: false
  tags: [opennebula, opennebula_frontend, opennebula_node]
  vars:
    b2ct_guard: true
  tasks:
    - name: Ask all hypervisors
      ansible.builtin.include_role:
        name: b2ct.cloud.opennebula_node
        tasks_from: protect_site.yml
        rolespec_validate: false
      when: __opennebula_node_deployed.has_cloud is not defined  # or the stage base has just asked

- name: Set up fencing on the control nodes
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.fence
      tags: [fence]

- name: Connect the nodes to the network of VMs
  hosts: "{{ query('b2ct.cloud.nodes', 'vm_network') }}"
  become: true
  force_handlers: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.vm_network
      tags: [vm_network]

- name: Set up the site-to-site VPN
  hosts: "{{ query('b2ct.cloud.nodes', 'vpn') }}"
  become: true
  force_handlers: true
  gather_facts: false
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.vpn
      tags: [vpn]

# This play also gathers the facts of all nodes at once; the roles take the ssh host keys from them.
- name: Install OpenNebula on new front-ends and hypervisors at the same time
  hosts: "{{ query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
  strategy: free
  become: true
  gather_subset: [min]
  tags: [opennebula]
  vars:
    b2ct_only_with: [opennebula_frontend, opennebula_node]
    __new: "{{ not ansible_check_mode and __oneadmin.rc | default(0) != 0 }}"
  tasks:
    # The account oneadmin comes with the packages.
    - name: Check whether OpenNebula is new here
      b2ct.cloud.query:
        argv: [getent, passwd, oneadmin]
      register: __oneadmin
      failed_when: false

    - name: Install on a hypervisor
      ansible.builtin.include_role:
        name: b2ct.cloud.opennebula_node
        tasks_from: install.yml
      when: __new | bool and 'control' not in group_names
      tags: [opennebula_node]

    - name: Install on a front-end
      when: __new | bool and 'control' in group_names
      tags: [opennebula_frontend]
      block:
        - name: Install the front-end's packages
          ansible.builtin.include_role:
            name: b2ct.cloud.opennebula_frontend
            tasks_from: install.yml
      rescue:
        # Let the front-end's own play fail and end the stage. After a failure here, every hypervisor would fail too, for lack of a front-end.
        - name: Leave it to the front-end's play
          ansible.builtin.debug:
            msg: The installation is tried again.

- name: Set up the front-end of OpenNebula
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_frontend
      tags: [opennebula_frontend]
      vars:
        __opennebula_frontend_just_installed: >-
          {{ __oneadmin.rc | default(0) != 0 and __opennebula_frontend_installed is defined }}

- name: Let the HA pair manage the installed services
  hosts: "{{ query('b2ct.cloud.nodes', 'pair_pacemaker') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.pair_pacemaker
      tags: [pair_pacemaker]

- name: Set up the hypervisors
  hosts: "{{ query('b2ct.cloud.nodes', 'hypervisor') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_node
      tags: [opennebula_node]
      vars:
        __opennebula_node_just_installed: >-
          {{ __oneadmin.rc | default(0) != 0 and __opennebula_node_installed is defined }}

- name: Connect the hypervisors to Ceph
  hosts: "{{ query('b2ct.cloud.nodes', 'ceph_client') }}"
  become: true
  gather_subset: [min]
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.ceph_client
      tags: [ceph_client]

# Runs before a new hypervisor is registered as a host and receives VMs.
- name: Quarantine new VMs
  hosts: "{{ query('b2ct.cloud.nodes', 'jail') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.jail
      tags: [jail]

- name: Create the site's objects in OpenNebula
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.opennebula_objects
      opennebula_objects_fenced_hosts: "{{ opennebula_frontend_fenced_hosts | default([]) }}"
      tags: [opennebula_objects]

- name: Set up LDAP and X.509 authentication
  hosts: "{{ query('b2ct.cloud.nodes', 'identity') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.identity
      tags: [identity]

- name: Set up usage accounting
  hosts: "{{ query('b2ct.cloud.nodes', 'usage') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.usage
      tags: [usage]

- name: Manage idle VMs
  hosts: "{{ query('b2ct.cloud.nodes', 'idle') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.idle
      tags: [idle]

- name: Offer the EC2 interface
  hosts: "{{ query('b2ct.cloud.nodes', 'ec2') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.ec2
      tags: [ec2]

- name: Deliver secrets to VMs
  hosts: "{{ query('b2ct.cloud.nodes', 'machine_secrets') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.machine_secrets
      tags: [machine_secrets]

- name: Take bans from a list
  hosts: "{{ query('b2ct.cloud.nodes', 'ban_list') }}"
  become: true
  gather_facts: false
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.ban_list
      tags: [ban_list]

- name: Let users publish appliances
  hosts: "{{ query('b2ct.cloud.nodes', 'marketplace') }}"
  become: true
  gather_subset: [min]
  tags: [opennebula]
  roles:
    - role: b2ct.cloud.marketplace
      tags: [marketplace]
