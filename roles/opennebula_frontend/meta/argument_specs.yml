---
argument_specs:
  main:
    short_description: OpenNebula's front-end behind TLS
    description:
      - Installs OpenNebula's services from its repository, after checking the fingerprint of the repository's key.
      - Starts oned with the given database and password of oneadmin. The database cannot be changed after oned's first start.
      - Sets up nginx as reverse proxy. From outside, port 443 offers FireEdge (and Sunstone on 6.10), XML-RPC at C(/RPC2), OneFlow
        below C(/oneflow/) and OneGate below C(/onegate/), and for every request with a guest's token. The services themselves listen on
        loopback only.
      - Needs a certificate in O(opennebula_frontend_certificate), such as the role C(tls) installs there.
    options:
      opennebula_frontend_version:
        type: str
        description: Release line, 6.10 or 7.x.
      opennebula_frontend_repository:
        type: str
        description: URL of the repository for this distribution. Empty when the repository is already configured.
      opennebula_frontend_gpg_key:
        type: str
        description: URL of the repository's signing key.
      opennebula_frontend_gpg_fingerprint:
        type: str
        description: Expected fingerprint of the signing key.
      opennebula_frontend_active:
        type: bool
        description: Whether OpenNebula runs on this machine. Of several front-ends one is active; the others are installed but stopped.
      opennebula_frontend_failover_address:
        type: str
        description: >-
          Service address of a failover pair. When set, OpenNebula is active on the machine that has this address, and the pair
          starts it; it is not enabled at boot.
      opennebula_frontend_failover_hosts:
        type: list
        elements: str
        description: Inventory names of the pair's machines. The standby machine gets a copy of the active one's service accounts.
      opennebula_frontend_fenced_hosts:
        type: list
        elements: str
        description: >-
          Hosts that the hook C(b2ct/host_failure) may fence when they fail, through C(b2ct-fence) (role C(fence)). It then reschedules their
          virtual machines with the attribute C(B2CT_RELAUNCH = "YES"). oneadmin cannot fence any other machine. When empty, the hook
          is not installed.
      opennebula_frontend_pci_devices:
        type: list
        elements: str
        description: Models of PCI devices that hypervisors report, as C(vendor:device). When empty, a filter of your own stays.
      opennebula_frontend_workers:
        type: bool
        description: >-
          Whether to install the hook C(b2ct/finished_workers). It removes virtual machines that have switched themselves off and have the
          attribute C(B2CT_EPHEMERAL = "YES"). A timer does the same every five minutes, in case that oned was down.
      opennebula_frontend_paced_workers:
        type: list
        elements: str
        description: Users of OpenNebula whose machines C(b2ct-dispatcher) hands to the scheduler a few at a time; the others wait on hold.
      opennebula_frontend_opportunistic_workers:
        type: list
        elements: str
        description: Those of O(opennebula_frontend_paced_workers) whose machines are removed when another one waits for their room.
      opennebula_frontend_image_cache_percent:
        type: int
        description: >-
          Share of a hypervisor's disk for copies of images; 0 for none. It serves the disks that have C(TM_MAD_SYSTEM = "b2ct") and the
          transfer driver C(local).
      opennebula_frontend_names:
        type: list
        elements: str
        description: Host names and addresses of the web interface, beginning with the one that users know. Empty to answer to any name.
      opennebula_frontend_url:
        type: str
        description: >-
          Address without a path at which guests and browsers reach nginx, such as C(https://192.0.2.10). It is the default of
          C(ONEGATE_ENDPOINT), and on 6.10 the address of consoles. Empty for the first of O(opennebula_frontend_names).
      opennebula_frontend_address:
        type: str
        description: Address to which hypervisors send monitoring data. Empty to let OpenNebula detect it.
      opennebula_frontend_node_networks:
        type: list
        elements: str
        description: Subnets of the hypervisors, from which monitoring data are accepted. The firewall of the role C(base) uses it.
      opennebula_frontend_certificate:
        type: str
        description: Folder with C(fullchain.pem) and C(key.pem).
      opennebula_frontend_logins_per_minute:
        type: int
        description: >-
          Logins to the web pages per minute that nginx allows from one address, after a burst of the same size. Users behind one address share them.
      opennebula_frontend_calls_per_second:
        type: int
        description: >-
          Calls of XML-RPC and OneFlow per second that nginx allows from one address. The limit slows down guessing of passwords, which every
          call carries. Further calls wait for up to ten seconds.
      opennebula_frontend_password:
        type: str
        description: Password of oneadmin, from the vault; at least 12 characters. A later change is applied to oned.
      opennebula_frontend_db_backend:
        type: str
        choices: [sqlite, mysql]
        description: Database of oned. A change after oned's first start is refused.
      opennebula_frontend_db_server:
        type: str
        description: Host of the MySQL or MariaDB server.
      opennebula_frontend_db_port:
        type: int
        description: Port of the database server; 0 for the default port.
      opennebula_frontend_db_user:
        type: str
        description: Account of the database.
      opennebula_frontend_db_password:
        type: str
        description: Password of that account, from the vault.
      opennebula_frontend_db_name:
        type: str
        description: Name of the database.
      opennebula_frontend_server_accounts:
        type: dict
        description: >-
          The driver, C(server_cipher) or C(server_x509), of each account that acts for users past the guard, by its name.
      opennebula_frontend_secret_settings:
        type: bool
        description: Whether the settings hold secrets. The changes of oned.conf are then not shown.
      opennebula_frontend_ec2:
        type: bool
        description: Whether nginx offers the gateway of the role C(ec2) at C(/ec2/).
      opennebula_frontend_proxy:
        type: str
        description: Address of the HTTP proxy for the downloads of images and for marketplaces; none if empty. A change restarts oned.
      opennebula_frontend_proxy_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets from which images are downloaded without the proxy.
      opennebula_frontend_settings:
        type: dict
        description: >-
          Attributes of C(oned.conf) that replace the package's defaults, as the module C(b2ct.cloud.oned_conf) takes them. Mappings are
          merged into vector attributes.
      opennebula_frontend_scheduler_settings:
        type: dict
        description: The same for the scheduler's file, C(schedulers/rank.conf), or C(sched.conf) with 6.10.
      opennebula_frontend_dummy_drivers:
        type: bool
        description: >-
          Whether to enable OpenNebula's C(dummy) drivers, which simulate hosts for trials.
      opennebula_frontend_datastore_folder:
        type: str
        description: The folder of the datastores, as C(DATASTORE_LOCATION) of the settings names it. It belongs to oneadmin.
      opennebula_frontend_datastore_volume:
        type: str
        description: Mount point of a volume. That folder becomes a link to its folder C(datastores), unless that would hide an image.
      opennebula_frontend_peers:
        type: list
        elements: str
        description: Inventory names of the machines that oneadmin connects to over ssh; their host keys are added to known_hosts.
      opennebula_frontend_secure_logging:
        type: bool
        description: Whether to hide passwords in Ansible's output.
      # Written by tools/old-names: change b2ct/compat/old_names.py.
      opennebula_frontend_host_failure:
        type: raw
        description: An old name. Use O(opennebula_frontend_fenced_hosts).
