---
argument_specs:
  main:
    short_description: Host names, time, admins, SSH, firewall and security updates
    description:
      - >-
        Sets the host name and C(/etc/hosts), synchronizes the clock, and creates admin accounts with SSH keys and sudo.
        Disables SSH password logins, sets up a default-deny firewall, and installs security updates in a time window.
      - >-
        SSH password logins are disabled only if at least one admin can log in with a key. If C(sshd) rejects the new
        configuration, the previous one is restored.
    examples: |
      - name: Set up admins, SSH, time and the firewall
        hosts: all
        become: true
        vars:
          base_admins:
            - name: ada
              ssh_keys: [ssh-ed25519 YOUR-PUBLIC-KEY]
          base_time_servers: [ntp.example.org]
          base_firewall_rules:
            - {name: web, ports: ["443"], sources: [192.0.2.0/24]}
        roles:
          - b2ct.cloud.base
    options:
      base_hostname:
        type: str
        description: Host name; empty keeps the current one.
      base_fqdn:
        type: str
        description: FQDN of this host. If it is not in O(base_hosts), as with DHCP, it resolves to 127.0.1.1.
      base_hosts:
        type: list
        elements: dict
        description: Entries of C(/etc/hosts). If this list and O(base_fqdn) are empty, the file is not written.
        options: &hosts
          address:
            type: str
            required: true
            description: IPv4 or IPv6 address.
          names:
            type: list
            elements: str
            required: true
            description: Host names, the canonical one first.
      base_hosts_extra:
        type: list
        elements: dict
        description: Your additional C(/etc/hosts) entries.
        options: *hosts
      base_proxy:
        type: str
        description: HTTP proxy URL for apt, dnf and signing key downloads; empty for none.
      base_proxy_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets that bypass the proxy. apt supports only hosts.
      base_trust:
        type: list
        elements: str
        description: Additional CA certificates to trust, in PEM format.
      base_mirror:
        type: str
        description: On EL, the base URL of a mirror that replaces the distribution's; empty keeps the distribution's.
      base_packages:
        type: list
        elements: str
        description: >-
          Additional packages, and on EL package groups as C(@ID). Packages removed from this list stay installed.
      base_repositories:
        type: list
        elements: dict
        description: Additional package repositories. They are configured before any package is installed.
        options:
          name:
            type: str
            required: true
            description: Name of the repository file.
          url:
            type: str
            required: true
            description: Repository URL; HTTPS only.
          url_type:
            type: str
            choices: [baseurl, metalink, mirrorlist]
            description: On EL, the dnf option that takes the URL; baseurl by default.
          gpg_key:
            type: str
            required: true
            description: Signing key URL; HTTPS only.
          suite:
            type: str
            description: On Debian, the suite; stable by default.
          components:
            type: list
            elements: str
            description: On Debian, the components; main by default.
          signed_metadata:
            type: bool
            description: On EL, whether the repository metadata is also signed.
      base_repository_logins:
        type: dict
        description: Credentials as C(user:password), by repository name. Only root can read them on the node.
      base_remove_opennebula_repository:
        type: bool
        description:
          - >-
            Whether to remove the OpenNebula repository, which install media may have configured, from nodes that do not
            need it.
          - >-
            On front-ends and hypervisors it is removed only if its URL or credentials are outdated; their roles
            recreate it.
      base_keep_volumes:
        type: dict
        description: >-
          Maps logical volumes in the volume groups C(b2ct) and C(b2ct_NAME) to whether they are protected from erasure
          by install media. Unlisted volumes keep their current protection.
      base_mount_options:
        type: dict
        description: Required /etc/fstab options, as a list for each mount point. Other options are kept.
      base_time_servers:
        type: list
        elements: str
        description: NTP servers. If empty, the chrony configuration is not written.
      base_admins:
        type: list
        elements: dict
        description: Accounts with SSH keys and sudo.
        options:
          name:
            type: str
            required: true
            description: Login name.
          comment:
            type: str
            default: ""
            description: Full name, for the account's comment field.
          ssh_keys:
            type: list
            elements: str
            required: true
            description: SSH public keys.
      base_former_admins:
        type: list
        elements: str
        description: >-
          Additional accounts to lock, removing their SSH keys and sudo rights. Former admins that b2ct created are
          locked without being listed here.
      base_ssh_keys_exclusive:
        type: bool
        description: Whether to remove other keys from the admins' C(authorized_keys).
      base_sudo_nopasswd:
        type: bool
        description: Whether admins get passwordless sudo, which unattended runs need.
      base_ssh_harden:
        type: bool
        description: Whether to disable SSH password logins and apply O(base_ssh_root_login).
      base_ssh_ports:
        type: list
        elements: int
        description: sshd ports to keep open in the firewall. The port that Ansible connects to is always added.
      base_ssh_root_login:
        type: str
        choices: ["no", prohibit-password]
        description: Whether root may log in with an SSH key. V(no) is refused while Ansible itself logs in as root.
      base_firewall:
        type: bool
        description: Whether to set up the firewall (firewalld on EL, nftables on Debian).
      base_firewall_rules:
        type: list
        elements: dict
        description: >-
          Incoming traffic to allow besides SSH and ICMP. The inventory collects these rules from the host's roles.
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
            description: Allowed source subnets and addresses; empty for all.
      base_firewall_extra_rules:
        type: list
        elements: dict
        description: Your additional firewall rules.
        options: *rules
      base_firewall_bridges:
        type: bool
        description: >-
          Whether the host bridges VM traffic. The firewall then leaves that traffic and the security group rules alone.
      base_firewall_guest_bridges:
        type: list
        elements: str
        description: >-
          VM bridges on which the host has no address; a name may end with V(*). The host routes nothing from them, and
          accepts only packets for an IPv4 address that you have added to the bridge.
      base_firewall_guest_links:
        type: list
        elements: str
        description: Interfaces on which the host shares a network with VMs. It routes nothing from them.
      base_firewall_guest_ports:
        type: list
        elements: str
        description: Bridge ports of VMs, such as V(one-*). Frames with a VLAN tag from or to them are dropped.
      base_firewall_guest_trunks:
        type: dict
        description: By bridge, a list of the VLAN IDs and ranges, such as V(40-49), that VMs may use as tags nevertheless.
      base_firewall_node_subnets:
        type: list
        elements: str
        description: >-
          Subnets of the site's nodes. Datagrams from these subnets that arrive on O(base_firewall_guest_links) are
          dropped as spoofed.
      base_selinux:
        type: str
        choices: ["", enforcing, permissive]
        description: SELinux's mode, on nodes where it is enabled. If empty, the mode is not changed.
      base_sysctl:
        type: dict
        description: Further kernel parameters, in C(/etc/sysctl.d/60-b2ct.conf). They take precedence over those of O(base_sysctl_harden).
      base_sysctl_harden:
        type: bool
        description: Whether to set the kernel parameters that protect links, hide kernel addresses, and ignore redirects and source routes.
      base_updates:
        type: bool
        description: Whether to install security updates automatically.
      base_updates_start:
        type: str
        description: Start of the update window, in local time, as C(HH:MM).
      base_updates_window_minutes:
        type: int
        description: Length of the update window in minutes. Each host starts at a random time within it.
      base_updates_turn:
        type: int
        description: >-
          Position of this host, from 0, among its redundant peers. Each gets its own update window, with an equally
          long pause between windows.
      base_updates_groups:
        type: list
        elements: dict
        description: >-
          Groups of redundant peers, each with the turns of its hosts, from 0 to 3. A host whose O(base_updates_turn) is
          the one given here keeps its deployed window instead, unless a peer needs that window.
      base_updates_days:
        type: str
        description: Update days in systemd calendar syntax, such as V(Mon..Thu *-*-*).
      base_updates_reboot:
        type: bool
        description: Whether to reboot automatically when an update requires it. This stops the host's VMs.
      base_updates_kernel:
        type: bool
        description: >-
          Whether automatic updates include the kernel and DRBD's module on Enterprise Linux. Set it to V(false) on a node that needs a module
          from another repository, and use C(b2ct update).
      base_updates_exclude:
        type: list
        elements: str
        description: Packages to exclude from automatic updates. A name may end with the wildcard V(*).
