---
# Every variable is described in meta/argument_specs.yml.
grid_name: ""
grid_port: 9443
grid_certificate: /etc/b2ct/tls/grid
grid_accounts: []
grid_organisations: {}
grid_proxies: {}
grid_banned: []
grid_ban_list: {}
grid_batch_users: []
grid_constraint: ""
