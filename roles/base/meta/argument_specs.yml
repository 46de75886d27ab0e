---
argument_specs:
  main:
    short_description: Names, time, admins, ssh, firewall and security updates of a machine
    description:
      - Sets the host name and C(/etc/hosts), synchronizes the clock, sets up the admins' accounts with ssh keys and sudo,
        disables password logins over ssh, sets up a firewall that drops all but named traffic, and installs security updates in a time window.
      - Password logins over ssh are disabled only when at least one admin can log in with a key. When C(sshd) refuses the
        new configuration, the former one is restored.
      - SELinux's mode is left as it is.
    options:
      base_hostname:
        type: str
        description: Host name; empty leaves the present one unchanged.
      base_fqdn:
        type: str
        description: Fully qualified name of this machine. When no entry of O(base_hosts) has it (an address by DHCP), it resolves to 127.0.1.1.
      base_hosts:
        type: list
        elements: dict
        description: Lines of C(/etc/hosts). When this list and O(base_fqdn) are empty, the file is not written.
        options: &hosts
          address:
            type: str
            required: true
            description: IPv4 or IPv6 address.
          names:
            type: list
            elements: str
            required: true
            description: Names, the canonical one first.
      base_hosts_extra:
        type: list
        elements: dict
        description: Additional lines of C(/etc/hosts), set by the admin.
        options: *hosts
      base_proxy:
        type: str
        description: Address of the HTTP proxy for apt, dnf and the signing keys that roles fetch; none if empty.
      base_proxy_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets that are reached without the proxy. For apt, only hosts count.
      base_trust:
        type: list
        elements: str
        description: Certificates in PEM form, of further authorities that the machine trusts.
      base_mirror:
        type: str
        description: On EL, the base address of a mirror that replaces the vendor's addresses; the vendor's if empty.
      base_packages:
        type: list
        elements: str
        description: Further packages, and on EL package groups as C(@ID). One that leaves the list stays installed.
      base_repositories:
        type: list
        elements: dict
        description: Package repositories besides the distribution's. They are written before any package is installed.
        options:
          name:
            type: str
            required: true
            description: Name of the repository's file.
          url:
            type: str
            required: true
            description: Its address; https only.
          url_type:
            type: str
            choices: [baseurl, metalink, mirrorlist]
            description: The option of dnf that takes the address, on EL; baseurl if absent.
          gpg_key:
            type: str
            required: true
            description: Address of its signing key; https only.
          suite:
            type: str
            description: The suite, on Debian; stable if absent.
          components:
            type: list
            elements: str
            description: The components, on Debian; main if absent.
          signed_metadata:
            type: bool
            description: Whether its metadata are signed, too, on EL.
      base_repository_logins:
        type: dict
        description: C(user:password) by name, for the repositories that need one. Only root can read it on the node.
      base_remove_opennebula_repository:
        type: bool
        description:
          - Whether to remove OpenNebula's repository, which install media may have configured, from a node that does not need it.
          - On front-ends and hypervisors it is removed only if its address or login is outdated; their roles write it again.
      base_keep_volumes:
        type: dict
        description: >-
          For logical volumes of the volume groups C(b2ct) and C(b2ct_NAME), by name, whether no install medium may erase them. A
          volume that is not named stays as protected as it is.
      base_mount_options:
        type: dict
        description: By mount point, a list of options that its line in /etc/fstab must have. Other options stay.
      base_time_servers:
        type: list
        elements: str
        description: NTP servers. When empty, chrony's configuration is not written.
      base_admins:
        type: list
        elements: dict
        description: Accounts with ssh keys and sudo.
        options:
          name:
            type: str
            required: true
            description: Login name.
          comment:
            type: str
            default: ""
            description: Full name, for the account's comment.
          ssh_keys:
            type: list
            elements: str
            required: true
            description: Public keys, one line each.
      base_former_admins:
        type: list
        elements: str
        description: Further accounts to lock, with their ssh keys and sudo rights removed. Admins that b2ct made are locked without being named here.
      base_ssh_keys_exclusive:
        type: bool
        description: Whether other keys are removed from the admins' C(authorized_keys).
      base_sudo_nopasswd:
        type: bool
        description: Whether admins use sudo without a password, as unattended runs need.
      base_ssh_harden:
        type: bool
        description: Whether to disable password logins over ssh and to apply O(base_ssh_root_login).
      base_ssh_ports:
        type: list
        elements: int
        description: Ports of sshd that the firewall keeps open. The port that Ansible connects to is always added.
      base_ssh_root_login:
        type: str
        choices: ["no", prohibit-password]
        description: Whether root may log in with a key. V(no) is refused while Ansible itself logs in as root.
      base_firewall:
        type: bool
        description: Whether to set up the firewall (firewalld on EL, nftables on Debian).
      base_firewall_rules:
        type: list
        elements: dict
        description: Incoming traffic to allow besides ssh and ICMP. The inventory collects these rules from the roles of the machine.
        options: &rules
          name:
            type: str
            required: true
            description: Purpose of the rule, written as a comment.
          protocol:
            type: str
            default: tcp
            choices: [tcp, udp, sctp, vrrp, igmp]
            description: Protocol; C(vrrp) and C(igmp) are IP protocols without ports.
          ports:
            type: list
            elements: str
            default: []
            description: Ports and ranges such as V(49152-49215).
          sources:
            type: list
            elements: str
            default: []
            description: Subnets and addresses that may connect; empty for all.
      base_firewall_extra_rules:
        type: list
        elements: dict
        description: Additional firewall rules, set by the admin.
        options: *rules
      base_firewall_bridges:
        type: bool
        description: Whether the machine bridges virtual machines. The firewall then leaves their packets, and the rules of their security groups, alone.
      base_firewall_guest_bridges:
        type: list
        elements: str
        description: >-
          Bridges of virtual machines on which the machine has no address; a name may end with V(*). From there it routes nothing, and accepts
          only packets for an IPv4 address that you have added to the bridge.
      base_firewall_guest_links:
        type: list
        elements: str
        description: Devices with which the machine has an address among virtual machines. From there it routes nothing.
      base_firewall_node_subnets:
        type: list
        elements: str
        description: Subnets of the site's machines. On O(base_firewall_guest_links), datagrams with such a sender are forged, and are dropped.
      base_sysctl:
        type: dict
        description: Kernel parameters, in C(/etc/sysctl.d/60-b2ct.conf).
      base_updates:
        type: bool
        description: Whether to install security updates automatically.
      base_updates_start:
        type: str
        description: Start of the time window for updates, in local time, as C(HH:MM).
      base_updates_window_minutes:
        type: int
        description: Length of the time window. Each machine starts at a random time in it.
      base_updates_turn:
        type: int
        description: >-
          Position, from 0, of this machine among those that replace each other. Each gets a time window of its own, with a pause of the
          same length between two windows.
      base_updates_days:
        type: str
        description: Days of updates in systemd's calendar syntax, such as V(Mon..Thu *-*-*).
      base_updates_reboot:
        type: bool
        description: Whether a machine reboots automatically when an update requires it. This stops its virtual machines.
      base_updates_exclude:
        type: list
        elements: str
        description: Packages to exclude from automatic updates, by name; V(*) at the end matches any rest of a name.
