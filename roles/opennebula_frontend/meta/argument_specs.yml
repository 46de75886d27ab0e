---
argument_specs:
  main:
    short_description: OpenNebula front-end behind a TLS proxy
    description:
      - Installs the OpenNebula services from the OpenNebula repository, after checking the signing key's fingerprint.
      - >-
        Starts oned with the given database and oneadmin password. The database cannot be changed after oned's first
        start.
      - >-
        Sets up nginx as a reverse proxy; the services themselves listen only on loopback. Port 443 serves FireEdge (and
        Sunstone on 6.10), XML-RPC at C(/RPC2), OneFlow under C(/oneflow/) and OneGate under C(/onegate/). Any request
        with a guest's token also goes to OneGate.
      - Needs a certificate in O(opennebula_frontend_certificate), such as the one that the C(tls) role installs.
    examples: |
      # Run the role tls first.
      - name: Set up an OpenNebula front-end with SQLite
        hosts: control
        become: true
        vars:
          opennebula_frontend_version: "7.4"
          opennebula_frontend_repository: https://downloads.opennebula.io/repo/7.4/Debian/13
          opennebula_frontend_names: [cloud.example.org]
          opennebula_frontend_address: 192.0.2.11
          opennebula_frontend_password: "{{ vault_oneadmin_password }}"
        roles:
          - b2ct.cloud.opennebula_frontend
    options:
      opennebula_frontend_version:
        type: str
        description: Release line, 6.10 or 7.x.
      opennebula_frontend_repository:
        type: str
        description: Repository URL for this distribution. Leave it empty if the repository is already configured.
      opennebula_frontend_gpg_key:
        type: str
        description: URL of the repository's signing key.
      opennebula_frontend_gpg_fingerprint:
        type: str
        description: Expected fingerprint of the signing key.
      opennebula_frontend_active:
        type: bool
        description: >-
          Whether OpenNebula runs on this host. Only one front-end is active; on the others it is installed but stopped.
      opennebula_frontend_failover_address:
        type: str
        description: >-
          Virtual IP (VIP) of an HA pair. If set, the pair starts OpenNebula on the host that holds the VIP; it is not
          enabled at boot.
      opennebula_frontend_failover_hosts:
        type: list
        elements: str
        description: >-
          Inventory names of the HA pair's hosts. The standby gets a copy of the active host's service accounts.
      opennebula_frontend_fenced_hosts:
        type: list
        elements: str
        description: >-
          Failed hosts that the C(b2ct/host_failure) hook may fence with C(b2ct-fence) (C(fence) role). It then
          reschedules their VMs that have C(B2CT_RELAUNCH = "YES"). oneadmin cannot fence any other host. If this list
          and the next two are empty, the hook is not installed.
      opennebula_frontend_cluster_hosts:
        type: list
        elements: str
        description: >-
          Hosts that their Pacemaker cluster fences by cutting the power. The hook asks the other members whether that
          has happened; they need C(opennebula_node_fence_history).
      opennebula_frontend_lvm_hosts:
        type: list
        elements: str
        description: >-
          Hosts with C(opennebula_node_hold_volumes). After a reboot, the front-end activates the volumes of the VMs
          that are still assigned to them.
      opennebula_frontend_pci_devices:
        type: list
        elements: str
        description: PCI device models that hypervisors report, as C(vendor:device). If empty, your own filter is kept.
      opennebula_frontend_workers:
        type: bool
        description: >-
          Whether to install the C(b2ct/finished_workers) hook, which deletes VMs with C(B2CT_EPHEMERAL = "YES") that
          have powered themselves off. A timer does the same every five minutes, in case oned was down.
      opennebula_frontend_paced_workers:
        type: list
        elements: str
        description: >-
          OpenNebula users whose VMs C(b2ct-dispatcher) releases to the scheduler a few at a time, while the rest wait
          on hold.
      opennebula_frontend_opportunistic_workers:
        type: list
        elements: str
        description: >-
          Users in O(opennebula_frontend_paced_workers) whose VMs are preempted (deleted) when another VM needs the
          capacity.
      opennebula_frontend_image_cache_percent:
        type: int
        description: >-
          Percentage of a hypervisor's disk for the image cache; 0 disables it. The cache serves disks with
          C(TM_MAD_SYSTEM = "b2ct") and the C(local) transfer driver.
      opennebula_frontend_names:
        type: list
        elements: str
        description: >-
          Host names and addresses of the web interface, starting with the one that users know. If empty, any name is
          accepted.
      opennebula_frontend_url:
        type: str
        description: >-
          Base URL at which guests and browsers reach nginx, such as C(https://192.0.2.10). It is the default for
          C(ONEGATE_ENDPOINT), and on 6.10 the console address. If empty, the first of O(opennebula_frontend_names) is
          used.
      opennebula_frontend_address:
        type: str
        description: Address to which hypervisors send monitoring data. If empty, OpenNebula detects it.
      opennebula_frontend_node_networks:
        type: list
        elements: str
        description: Subnets of the nodes, from which no image is downloaded. It opens no port.
      opennebula_frontend_certificate:
        type: str
        description: Directory with C(fullchain.pem) and C(key.pem).
      opennebula_frontend_logins_per_minute:
        type: int
        description: >-
          Web logins per minute that nginx allows from one address, after a burst of the same size. Users behind one
          address share the limit.
      opennebula_frontend_calls_per_second:
        type: int
        description: >-
          XML-RPC and OneFlow calls per second that nginx allows from one address. Every call carries a password, so the
          limit slows down guessing. Excess calls are delayed for up to ten seconds.
      opennebula_frontend_password:
        type: str
        description: Password of oneadmin, from the vault; at least 12 characters. A later change is applied to oned.
      opennebula_frontend_db_backend:
        type: str
        choices: [sqlite, mysql]
        description: Database backend of oned. A change after oned's first start is refused.
      opennebula_frontend_db_server:
        type: str
        description: Host of the MySQL or MariaDB server.
      opennebula_frontend_db_port:
        type: int
        description: Port of the database server; 0 for the default port.
      opennebula_frontend_db_user:
        type: str
        description: Database user.
      opennebula_frontend_db_password:
        type: str
        description: Database password, from the vault.
      opennebula_frontend_db_name:
        type: str
        description: Name of the database.
      opennebula_frontend_allow_list:
        type: dict
        description: >-
          More attributes and methods that ordinary users may send. Each attribute, such as C(vm/NIC/MTU), maps to the form of its
          value, such as C(int). Each method, such as C(one.host.update), maps to C(user).
      opennebula_frontend_server_accounts:
        type: dict
        description: >-
          Accounts that act for users without going through the guard, each mapped to its driver, C(server_cipher) or
          C(server_x509).
      opennebula_frontend_trusted_accounts:
        type: list
        elements: str
        description: >-
          Local accounts besides root and oneadmin that reach OpenNebula's internal ports, without the filter. They must exist
          at boot, and can read every VM's context.
      opennebula_frontend_secret_settings:
        type: bool
        description: Whether the settings contain secrets. If so, changes to oned.conf are not shown.
      opennebula_frontend_ec2:
        type: bool
        description: Whether nginx serves the C(ec2) role's gateway at C(/ec2/).
      opennebula_frontend_marketplace:
        type: bool
        description: Whether nginx serves the C(marketplace) role's appliances at C(/marketplace/), without a login.
      opennebula_frontend_proxy:
        type: str
        description: HTTP proxy URL for image downloads and marketplaces; empty for none. A change restarts oned.
      opennebula_frontend_proxy_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets from which images are downloaded without the proxy.
      opennebula_frontend_image_sources:
        type: list
        elements: str
        description: >-
          Host names, addresses, subnets or URLs from which images may be downloaded although they are not public, or in
          the site's networks. The URLs in C(opennebula_objects_images) are added.
      opennebula_frontend_closed_networks:
        type: list
        elements: str
        description: >-
          Further subnets and hosts from which no image is downloaded, such as BMCs with public addresses. Private
          addresses and the front-end's own subnets are always closed.
      opennebula_frontend_upload_limit_gib:
        type: int
        description: GiB that the web interface's uploads may take together until they are imported.
      opennebula_frontend_settings:
        type: dict
        description: >-
          C(oned.conf) attributes that override the packaged defaults, in the format of the C(b2ct.cloud.oned_conf)
          module. Mappings are merged into vector attributes.
      opennebula_frontend_scheduler_settings:
        type: dict
        description: The same for the scheduler configuration, C(schedulers/rank.conf), or C(sched.conf) on 6.10.
      opennebula_frontend_dummy_drivers:
        type: bool
        description: >-
          Whether to enable OpenNebula's C(dummy) drivers, which simulate hosts for testing. It also enables
          monitoring of C(dummy) system datastores, without which OpenNebula 6.10 places no VMs on these hosts.
      opennebula_frontend_datastore_folder:
        type: str
        description: Datastore directory, matching C(DATASTORE_LOCATION) in the settings. It is owned by oneadmin.
      opennebula_frontend_datastore_volume:
        type: str
        description: >-
          Mount point of a volume for the datastores. The datastore directory becomes a symlink to C(datastores) on it,
          unless that would hide an image.
      opennebula_frontend_peers:
        type: list
        elements: str
        description: >-
          Inventory names of the hosts that oneadmin connects to over SSH; their host keys are added to known_hosts.
          If empty, the groups C(control) and C(hypervisor).
      opennebula_frontend_start_timeout:
        type: int
        description: Seconds to wait until oned, and then each web service, answers after its start.
      opennebula_frontend_transfer_timeout:
        type: int
        description: Seconds to wait for busy VMs and images before oned or its database restarts. After that, the run fails.
      opennebula_frontend_ignored_transfers:
        type: list
        elements: str
        description: Stuck VMs and images that do not delay a restart, such as V(VM 7) or V(image 3).
      opennebula_frontend_secure_logging:
        type: bool
        description: Whether to hide passwords in Ansible's output.
