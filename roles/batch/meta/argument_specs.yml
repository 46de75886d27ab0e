---
argument_specs:
  main:
    short_description: Slurm controller with OpenNebula VMs as compute nodes
    description:
      - Installs the Slurm controller. It starts VMs in OpenNebula when jobs are waiting, and deletes them when idle.
      - Exports the batch users' home directories to the VMs over NFS.
    examples: |
      # Run the role opennebula_objects, with a user and a worker template for each pool, first.
      - name: Set up a Slurm queue whose workers are VMs
        hosts: batch
        become: true
        vars:
          batch_pools:
            - {name: belle, nodes: belle, number: 3, cpus: 1, memory: 2048, lifetime_hours: 96, controller: 192.0.2.11}
          batch_passwords:
            belle: "{{ vault_belle_password }}"
          batch_networks: [192.0.2.192/26]
        roles:
          - b2ct.cloud.batch
    options:
      batch_pools:
        type: list
        elements: dict
        description: Worker pools. Each is a Slurm partition.
        options:
          name:
            type: str
            required: true
            description: Name of the partition, and of the OpenNebula template and user.
          nodes:
            type: str
            required: true
            description: Node name prefix; a hyphen and a number are appended.
          number:
            type: int
            required: true
            description: Maximum number of VMs.
          cpus:
            type: int
            required: true
            description: CPUs per VM.
          memory:
            type: int
            required: true
            description: Memory per VM in MiB.
          lifetime_hours:
            type: int
            required: true
            description: Hours after which OpenNebula deletes a VM. A job may run for half that time.
          paced:
            type: bool
            description: Whether VMs start on hold, to be released by the dispatcher of the C(opennebula_frontend) role.
          controller:
            type: str
            required: true
            description: Address at which these VMs reach the controller.
      batch_endpoint:
        type: str
        description: URL of the OpenNebula XML-RPC API.
      batch_passwords:
        type: dict
        description: OpenNebula passwords by user name.
      batch_networks:
        type: list
        elements: str
        description: >-
          Subnets reserved for the workers. Any host in them can mount the home directories and access them as any user.
      batch_clouds:
        type: list
        elements: dict
        description: >-
          Clouds to burst into when a pool is busy, in order of preference. Each is a partition, with C(name), C(nodes),
          C(number), C(cpus), C(memory) and C(lifetime_hours) as for a pool, and the C(mark) that identifies its VMs. It
          also has C(kind), C(endpoint), C(authority), C(region), C(user), C(type), C(image), C(parameters),
          C(overflow_of) and C(hours_per_month), as under C(clouds) in site.yml.
      batch_cloud_passwords:
        type: dict
        description: Password or secret key by cloud name.
      batch_tunnel:
        type: dict
        description: >-
          The VPN for remote workers (see the C(vpn) role). It has C(device), C(endpoint), C(mtu), C(subnet), this
          host's C(address), the C(port) on which workers ask whether to keep running, their C(echo_port), and the
          C(caches).
      batch_lost_minutes:
        type: int
        description: Minutes without contact with the controller after which a remote worker powers itself off.
      batch_users:
        type: list
        elements: dict
        description: Users who may log in and submit jobs. The SSH keys of former users are removed.
        options:
          name:
            type: str
            required: true
            description: Login name.
          comment:
            type: str
            description: Full name and contact details.
          ssh_keys:
            type: list
            elements: str
            required: true
            description: SSH public keys.
      batch_shares:
        type: dict
        description: >-
          Groups and their shares of the workers. If set, the role configures Slurm accounting and fair share.
      batch_user_groups:
        type: dict
        description: The group of each user, by login name.
      batch_idle_minutes:
        type: int
        description: Minutes without a job after which a VM is deleted.
      batch_start_minutes:
        type: int
        description: Startup timeout in minutes. A VM that exceeds it is deleted, and its jobs wait for another.
      batch_settings:
        type: dict
        description: Additional C(slurm.conf) settings, which override the role's.
      batch_cgroup_settings:
        type: dict
        description: Additional C(cgroup.conf) settings, which override the role's.
      batch_serve_homes:
        type: bool
        description: >-
          Whether this host exports C(/srv/batch) over NFS. Set it to false if the workers get that directory another
          way.
      batch_secure_logging:
        type: bool
        description: Whether to hide passwords and keys in Ansible's output.
