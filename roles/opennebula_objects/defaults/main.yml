---
# Every variable is described in meta/argument_specs.yml.
opennebula_objects_here: true
opennebula_objects_failover_address: ""
opennebula_objects_endpoint: http://127.0.0.1:2633/RPC2
opennebula_objects_auth_file: /var/lib/one/.one/one_auth
opennebula_objects_ca_file: ""
opennebula_objects_host_timeout: 300
opennebula_objects_image_timeout: 3600
opennebula_objects_copy_folder: /var/tmp
opennebula_objects_secure_logging: true
opennebula_objects_whole_site: false
opennebula_objects_clusters: []
opennebula_objects_hosts: []
opennebula_objects_fenced_hosts: []
opennebula_objects_datastores: []
opennebula_objects_security_groups: []
opennebula_objects_networks: []
opennebula_objects_images: []
opennebula_objects_templates: []
opennebula_objects_groups: []
opennebula_objects_users: []
opennebula_objects_quotas: []
opennebula_objects_default_quota: {}
opennebula_objects_acls: []
opennebula_objects_hooks: []
opennebula_objects_backup_jobs: []
opennebula_objects_user_passwords: {}
