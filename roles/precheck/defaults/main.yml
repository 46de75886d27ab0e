---
precheck_family: ""
precheck_major: 0
precheck_ansible_before: ""
precheck_names: []
precheck_repositories: []
precheck_logins: {}
precheck_access: {}
precheck_mounts: []
precheck_devices: []
precheck_nics: {}
precheck_vpn_subnets: []
precheck_ports: []
precheck_virtualization: false
precheck_memory_mb: 900
precheck_free_mb:
  /: 1024
  /var: 1024
precheck_clock_limit: 2.0
precheck_timeout: 15
precheck_secrets: []
precheck_optional: false
