---
# Every variable is described in meta/argument_specs.yml.
mariadb_member: server
mariadb_failover: false
mariadb_bind_address: 127.0.0.1
mariadb_port: 3306
mariadb_database: opennebula
mariadb_user: oneadmin
mariadb_user_hosts: [localhost, 127.0.0.1]
mariadb_password: ""
mariadb_buffer_pool: 268435456
mariadb_max_connections: 200
mariadb_galera: false
mariadb_galera_name: b2ct
mariadb_galera_servers: {}
mariadb_galera_members: []
mariadb_galera_address: ""
mariadb_galera_certificate: /etc/b2ct/tls/galera
mariadb_galera_group: b2ct-galera
mariadb_galera_bootstrap_from: ""
mariadb_backup_folder: /var/backups/b2ct/database
mariadb_backup_time: "02:30"
mariadb_backup_keep: 14
mariadb_restore_file: ""
mariadb_restore_consent: false
mariadb_restore_discard: false
mariadb_restore_lost: []
mariadb_secure_logging: true
