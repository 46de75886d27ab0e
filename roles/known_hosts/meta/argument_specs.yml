---
argument_specs:
  main:
    short_description: The ssh host keys of a site's machines in ssh_known_hosts
    description:
      - Writes the public host keys of other machines into a marked block of C(/etc/ssh/ssh_known_hosts). The keys are read
        over Ansible's connection to each machine, never over an unverified one.
      - A machine that does not answer keeps the keys that the file has for it.
    options:
      known_hosts_peers:
        type: list
        elements: str
        description: Inventory names of the machines.
