---
argument_specs:
  main:
    short_description: Quarantine new VMs until they pass a check
    description:
      - On a hypervisor, an OpenNebula network driver hook blocks a VM's NICs before they are created.
      - On a front-end, a service alongside oned runs the check, and tells the hypervisors which NICs to release.
    examples: |
      # Run the role opennebula_frontend or opennebula_node first.
      - name: Quarantine new VMs until they pass a check
        hosts: control:hypervisor
        become: true
        vars:
          jail_bridges: [br0]
          jail_networks: [lan]
          jail_scanners: [192.0.2.11]
          jail_hypervisor: "{{ 'hypervisor' in group_names }}"
          jail_check: "{{ '/usr/local/bin/scan-vm $ADDRESS' if 'control' in group_names else '' }}"
        roles:
          - b2ct.cloud.jail
    options:
      jail_bridges:
        type: list
        elements: str
        description: Bridges whose VMs are quarantined.
      jail_networks:
        type: list
        elements: str
        description: Virtual networks whose VMs stay quarantined even if they use a different bridge.
      jail_nat_bridge:
        type: str
        description: Bridge of the role C(vm_network). Its VMs are checked only while this front-end is their gateway.
      jail_hypervisor:
        type: bool
        description: Whether this host is a hypervisor.
      jail_check:
        type: str
        description: Script that checks C($ADDRESS), run with sh or its own interpreter. Front-ends only.
      jail_packages:
        type: list
        elements: str
        description: Packages that the script needs.
      jail_check_minutes:
        type: int
        description: Timeout of a check in minutes.
      jail_off_days:
        type: int
        description: Days powered off after which a VM returns to quarantine.
      jail_mirrors:
        type: list
        elements: list
        description: Host and TCP port of each server that quarantined VMs may reach.
      jail_name_servers:
        type: list
        elements: str
        description: IPv4 addresses of the DNS servers that they may reach.
      jail_routers:
        type: list
        elements: str
        description: IPv4 addresses of their routers.
      jail_scanners:
        type: list
        elements: str
        description: IPv4 addresses that may connect to them.
      jail_mail:
        type: dict
        description: Mail server for notifying owners, in the format of C(idle_mail); empty for none.
      jail_mail_password:
        type: str
        no_log: true
        description: Password of the mail server account.
      jail_secure_logging:
        type: bool
        description: Whether to hide secrets in Ansible's output.
