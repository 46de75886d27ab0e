---
argument_specs:
  main:
    short_description: Check nodes for problems before a deployment changes anything
    description:
      - Checks every node in the play without changing it, then fails once with all problems found.
      - Also reports nodes that are unreachable, or lack Python or sudo. Needs no gathered facts.
    examples: |
      - name: Check that servers can run VMs
        hosts: hypervisor
        gather_facts: false
        vars:
          precheck_virtualization: true
          precheck_memory_mb: 8000
        roles:
          - b2ct.cloud.precheck
    options:
      precheck_family:
        type: str
        choices: ["", el, debian]
        description: Required OS family; not checked if empty.
      precheck_major:
        type: int
        description: Required major release; not checked if 0.
      precheck_ansible_before:
        type: str
        description: >-
          The first ansible-core release, such as 2.17, that cannot manage the node's packages; not checked if empty.
      precheck_names:
        type: list
        elements: str
        description: Names that must resolve on the node.
      precheck_repositories:
        type: list
        elements: str
        description: Index files of package repositories, such as C(repodata/repomd.xml); each URL must return HTTP 200.
      precheck_logins:
        type: dict
        description: Repository credentials as C(user:password), by URL.
      precheck_access:
        type: dict
        description: >-
          How to reach the repositories, with the C(proxy), C(direct) and C(trust) options of
          M(b2ct.cloud.package_access).
      precheck_mounts:
        type: list
        elements: str
        description: Directories on which a volume must be mounted.
      precheck_devices:
        type: list
        elements: str
        description: Block devices that must exist.
      precheck_nics:
        type: dict
        description: MAC addresses by NIC name. A NIC with such an address must have that name.
      precheck_vpn_subnets:
        type: list
        elements: str
        description: IPv4 subnets that the node will route into a VPN. No SSH client may be connected from them.
      precheck_ports:
        type: list
        elements: dict
        description: Ports that must be free, or in use by one of the listed programs.
        options:
          port:
            type: int
            required: true
            description: Port number.
          protocol:
            type: str
            choices: [tcp, udp]
            default: tcp
            description: Protocol of the port.
          programs:
            type: list
            elements: str
            default: []
            description: Programs that may already be using the port, as printed by C(ps -o comm).
      precheck_virtualization:
        type: bool
        description: Whether the node's CPU must support virtualization.
      precheck_memory_mb:
        type: int
        description: Required memory in MiB.
      precheck_free_mb:
        type: dict
        description: Required free space in MiB, by directory.
      precheck_clock_limit:
        type: float
        description: Maximum clock skew between the nodes and the controller, in seconds.
      precheck_timeout:
        type: int
        description: Timeout in seconds for a name lookup or a repository.
      precheck_secrets:
        type: list
        elements: dict
        description: Password variables that the node's roles need; they are checked on the controller.
        options:
          name:
            type: str
            required: true
            description: Name of the variable, such as vault_oneadmin_password.
          lines:
            type: bool
            default: false
            description: Whether the value may have several lines.
          variables:
            type: list
            elements: str
            default: []
            description: Role variables that take their value from it; these are checked instead.
          keys:
            type: list
            elements: str
            default: []
            description: Required keys, if it is a mapping of passwords.
      precheck_optional:
        type: bool
        description: Whether the run continues without the node if it is unreachable.
