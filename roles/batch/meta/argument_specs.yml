---
argument_specs:
  main:
    short_description: A Slurm controller whose nodes are virtual machines of the cloud
    description:
      - Installs the controller of Slurm. When jobs wait, it starts virtual machines in OpenNebula, and removes them when they are idle.
      - Serves the homes of the queue's users to the machines over NFS.
    options:
      batch_pools:
        type: list
        elements: dict
        description: The kinds of workers. Each is a partition of Slurm.
        options:
          name:
            type: str
            required: true
            description: Name of the partition, and of the template and the user in OpenNebula.
          nodes:
            type: str
            required: true
            description: Name of the nodes, to which a hyphen and a number are added.
          number:
            type: int
            required: true
            description: How many machines there may be at a time.
          cpus:
            type: int
            required: true
            description: Processors of a machine.
          memory:
            type: int
            required: true
            description: Memory of a machine in MiB.
          lifetime_hours:
            type: int
            required: true
            description: Hours after which OpenNebula removes a machine. A job may run for half of them.
          paced:
            type: bool
            description: Whether machines start on hold, for the dispatcher of the role C(opennebula_frontend).
          controller:
            type: str
            required: true
            description: Address at which these machines reach the controller.
      batch_endpoint:
        type: str
        description: Address of OpenNebula's XML-RPC interface.
      batch_passwords:
        type: dict
        description: Passwords of the users in OpenNebula, by name.
      batch_networks:
        type: list
        elements: str
        description: Subnets with the addresses that only the machines can have. They may mount the homes, and act there as any user.
      batch_clouds:
        type: list
        elements: dict
        description: >-
          Other clouds, which take jobs when a pool is busy; the first one first. Each is a partition, and has C(name), C(nodes), C(number),
          C(cpus), C(memory) and C(lifetime_hours) as a pool has, the C(mark) of its machines, and the keys C(kind), C(endpoint), C(authority),
          C(region), C(user), C(type), C(image), C(parameters), C(overflow_of) and C(hours_per_month) of C(clouds) in site.yml.
      batch_cloud_passwords:
        type: dict
        description: The password or secret key in each cloud, by its name.
      batch_tunnel:
        type: dict
        description: >-
          The tunnel of the role C(vpn) for the workers in clouds. It has C(device), C(endpoint), C(mtu), C(subnet), this machine's C(address),
          the C(port) at which workers ask whether they may stay, their C(echo_port), and the C(caches).
      batch_lost_minutes:
        type: int
        description: Minutes without the controller after which a worker in another cloud switches itself off.
      batch_users:
        type: list
        elements: dict
        description: Who may log in and submit jobs. The keys of former users are removed.
        options:
          name:
            type: str
            required: true
            description: Login name.
          comment:
            type: str
            description: Name and contact.
          ssh_keys:
            type: list
            elements: str
            required: true
            description: ssh public keys.
      batch_shares:
        type: dict
        description: Groups and their shares of the workers. With any, the role sets up Slurm's accounting and fair share.
      batch_user_groups:
        type: dict
        description: The group of each user, by login name.
      batch_idle_minutes:
        type: int
        description: Minutes without a job after which a machine is removed.
      batch_start_minutes:
        type: int
        description: Minutes that a machine may take to start. Then it is removed, and its jobs wait for another one.
      batch_settings:
        type: dict
        description: Further settings of C(slurm.conf). They replace those of the role.
      batch_cgroup_settings:
        type: dict
        description: Further settings of C(cgroup.conf). They replace those of the role.
      batch_serve_homes:
        type: bool
        description: Whether this machine serves C(/srv/batch) over NFS. Set it to false if the workers get the folder in another way.
      batch_secure_logging:
        type: bool
        description: Hide passwords and keys from Ansible's output.
