---
argument_specs:
  main:
    short_description: New virtual machines have almost no network until they pass a check
    description:
      - On a hypervisor, a hook of OpenNebula's network drivers shuts a machine's cards before they exist.
      - On a front-end, a program that runs together with oned runs the check, and tells the hypervisors which cards are free.
    options:
      jail_bridges:
        type: list
        elements: str
        description: Bridges whose machines are jailed.
      jail_networks:
        type: list
        elements: str
        description: Virtual networks whose machines stay shut also while they have another bridge.
      jail_hypervisor:
        type: bool
        description: Whether this machine is a hypervisor.
      jail_check:
        type: str
        description: Shell script that judges C($ADDRESS). Only for front-ends.
      jail_packages:
        type: list
        elements: str
        description: Packages that it needs.
      jail_check_minutes:
        type: int
        description: After this time, a check has failed.
      jail_off_days:
        type: int
        description: A machine that was off for so long returns to the jail.
      jail_mirrors:
        type: list
        elements: list
        description: Host and TCP port of each server that a jailed machine reaches.
      jail_name_servers:
        type: list
        elements: str
        description: IPv4 addresses of the name servers that it reaches.
      jail_routers:
        type: list
        elements: str
        description: IPv4 addresses of its routers.
      jail_scanners:
        type: list
        elements: str
        description: IPv4 addresses that reach it.
      jail_mail:
        type: dict
        description: The server through which owners are told, as C(idle_mail); none if empty.
      jail_mail_password:
        type: str
        no_log: true
        description: Password of the mail server's user.
      jail_secure_logging:
        type: bool
        description: Hide the secrets from Ansible's output.
