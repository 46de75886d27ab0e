---
argument_specs:
  main:
    short_description: Distribute the site's SSH host keys
    description:
      - >-
        Writes other hosts' public host keys to a marked block in C(/etc/ssh/ssh_known_hosts). The keys are read over
        Ansible's connection to each host, never over an unverified one.
      - The existing keys of an unreachable host are kept.
    examples: |
      - name: Trust the SSH host keys of the KVM hosts
        hosts: control
        become: true
        vars:
          known_hosts_peers: [node1, node2]
        roles:
          - b2ct.cloud.known_hosts
    options:
      known_hosts_peers:
        type: list
        elements: str
        description: Inventory names of the hosts.
