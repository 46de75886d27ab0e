---
# Every variable is described in meta/argument_specs.yml.
jail_bridges: []
jail_networks: []
jail_nat_bridge: ""
jail_hypervisor: false
jail_check: ""
jail_packages: []
jail_check_minutes: 10
jail_off_days: 30
jail_mirrors: []
jail_name_servers: []
jail_routers: []
jail_scanners: []
jail_mail: {}
jail_mail_password: ""
jail_secure_logging: true
