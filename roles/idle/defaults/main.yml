---
# Every variable is described in meta/argument_specs.yml.
idle_site: OpenNebula
idle_action: report
idle_days: 14
idle_grace_days: 7
idle_cpu_percent: 5
idle_network_per_hour: 20971520
idle_keep_free_percent: 20
idle_mail: {}
idle_mail_password: ""
idle_wake: {}
idle_opportunistic_workers: []
idle_store: /var/lib/one/b2ct/usage.db
idle_endpoint: http://127.0.0.1:2633/RPC2
idle_auth_file: /var/lib/one/.one/one_auth
idle_secure_logging: true
