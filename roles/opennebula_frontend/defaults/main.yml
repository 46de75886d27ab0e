---
# Every variable is described in meta/argument_specs.yml.
opennebula_frontend_version: "7.0"
opennebula_frontend_repository: ""
opennebula_frontend_gpg_key: https://downloads.opennebula.io/repo/repo2.key
opennebula_frontend_gpg_fingerprint: 0B2D385C7C9304B11A0367B905A05927906DC27C

opennebula_frontend_active: true
opennebula_frontend_failover_address: ""
opennebula_frontend_failover_hosts: []
opennebula_frontend_fenced_hosts: []
opennebula_frontend_cluster_hosts: []
opennebula_frontend_lvm_hosts: []
opennebula_frontend_workers: false
opennebula_frontend_paced_workers: []
opennebula_frontend_opportunistic_workers: []
opennebula_frontend_image_cache_percent: 0
opennebula_frontend_pci_devices: []
opennebula_frontend_names: []
opennebula_frontend_url: ""
opennebula_frontend_address: ""
opennebula_frontend_node_networks: []
opennebula_frontend_certificate: /etc/b2ct/tls/opennebula
opennebula_frontend_logins_per_minute: 20
opennebula_frontend_calls_per_second: 20

opennebula_frontend_password: ""

opennebula_frontend_db_backend: sqlite
opennebula_frontend_db_server: localhost
opennebula_frontend_db_port: 0
opennebula_frontend_db_user: oneadmin
opennebula_frontend_db_password: ""
opennebula_frontend_db_name: opennebula

opennebula_frontend_ec2: false
opennebula_frontend_marketplace: false
opennebula_frontend_proxy: ""
opennebula_frontend_proxy_direct: []
opennebula_frontend_image_sources: []
opennebula_frontend_closed_networks: []
opennebula_frontend_upload_limit_gib: 50
opennebula_frontend_settings: {}
opennebula_frontend_scheduler_settings: {}
opennebula_frontend_allow_list: {}
opennebula_frontend_server_accounts: {}
opennebula_frontend_trusted_accounts: []
opennebula_frontend_secret_settings: false
opennebula_frontend_dummy_drivers: false
opennebula_frontend_datastore_folder: /var/lib/one/datastores
opennebula_frontend_datastore_volume: ""
opennebula_frontend_peers: []
opennebula_frontend_start_timeout: 120
opennebula_frontend_transfer_timeout: 1800
opennebula_frontend_ignored_transfers: []

opennebula_frontend_secure_logging: true
