---
argument_specs:
  main:
    short_description: Reports every problem that would make a deployment fail, before anything is changed
    description:
      - Checks every node of the play without changing it, and fails once with the problems of all nodes.
      - Nodes that do not answer, have no Python or no sudo are among the problems. Needs no gathered facts.
    options:
      precheck_family:
        type: str
        choices: ["", el, debian]
        description: Family of distributions that the node must have; not checked if empty.
      precheck_major:
        type: int
        description: Major release that the node must have; not checked if 0.
      precheck_ansible_before:
        type: str
        description: >-
          The first release of ansible-core, such as 2.17, that cannot manage the node's packages; not checked if empty.
      precheck_names:
        type: list
        elements: str
        description: Names that must resolve on the node.
      precheck_repositories:
        type: list
        elements: str
        description: Index files of package repositories, such as C(repodata/repomd.xml); each URL must answer with HTTP 200.
      precheck_logins:
        type: dict
        description: C(user:password) by URL, for the repositories that need one.
      precheck_access:
        type: dict
        description: How the repositories are reached, with the keys C(proxy), C(direct) and C(trust) of M(b2ct.cloud.package_access).
      precheck_mounts:
        type: list
        elements: str
        description: Folders on which a volume must be mounted.
      precheck_devices:
        type: list
        elements: str
        description: Block devices that must exist.
      precheck_ports:
        type: list
        elements: dict
        description: Ports that must be free, or in use by one of the listed programs.
        options:
          port:
            type: int
            required: true
            description: Number of the port.
          protocol:
            type: str
            choices: [tcp, udp]
            default: tcp
            description: Protocol of the port.
          programs:
            type: list
            elements: str
            default: []
            description: Programs that may already use the port, as C(ps -o comm) prints them.
      precheck_virtualization:
        type: bool
        description: Whether the node's CPU must support virtualization.
      precheck_memory_mb:
        type: int
        description: Memory that the node must have, in MiB.
      precheck_free_mb:
        type: dict
        description: Free space in MiB that a folder's file system must have, by folder.
      precheck_clock_limit:
        type: float
        description: Maximum difference between the clocks of nodes and controller in seconds.
      precheck_timeout:
        type: int
        description: Timeout in seconds for a name lookup or a repository.
      precheck_secrets:
        type: list
        elements: dict
        description: Variables with passwords that the node's roles need; they are checked on the controller.
        options:
          name:
            type: str
            required: true
            description: Name of the variable, such as vault_oneadmin_password.
          lines:
            type: bool
            default: false
            description: Whether it may be a text of several lines.
          variables:
            type: list
            elements: str
            default: []
            description: Variables of roles that get their value from it; these are checked instead.
          keys:
            type: list
            elements: str
            default: []
            description: Keys that a mapping of passwords must have.
      precheck_optional:
        type: bool
        description: Whether the run goes on without the node if it does not answer. It then counts as unreachable.
