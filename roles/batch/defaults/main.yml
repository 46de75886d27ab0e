---
# Every variable is described in meta/argument_specs.yml.
batch_pools: []
batch_endpoint: http://127.0.0.1:2633/RPC2
batch_passwords: {}
batch_networks: []
batch_clouds: []
batch_cloud_passwords: {}
batch_tunnel: {}
batch_lost_minutes: 15
batch_users: []
batch_shares: {}
batch_user_groups: {}
batch_idle_minutes: 10
batch_start_minutes: 10
batch_settings: {}
batch_cgroup_settings: {}
batch_serve_homes: true
batch_secure_logging: true
