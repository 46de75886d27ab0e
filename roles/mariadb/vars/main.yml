---
__mariadb_service: mariadb
__mariadb_member_service: "{{ __mariadb_service if mariadb_member == 'server' else __mariadb_arbitrator_service }}"
__mariadb_data: /var/lib/mysql
__mariadb_restore_program: /usr/local/sbin/b2ct-database-restore
__mariadb_restore_path: "{{ [mariadb_backup_folder, mariadb_restore_file] | path_join }}"
__mariadb_receipts: /var/lib/b2ct/receipts.json
# Whether the server runs here; on the standby node of an HA pair it does not.
__mariadb_here: true
__mariadb_authority: "{{ mariadb_galera_certificate | dirname }}/ca.pem"
# Members refuse connections without TLS or without a certificate of this authority.
__mariadb_tls: "socket.ssl=YES;socket.ssl_ca={{ __mariadb_authority }};socket.ssl_cert={{ __mariadb_cert }};socket.ssl_key={{ __mariadb_key }}"
__mariadb_cert: "{{ mariadb_galera_certificate }}/cert.pem"
__mariadb_key: "{{ mariadb_galera_certificate }}/key.pem"
__mariadb_client: [mariadb, --batch, --skip-column-names, --default-character-set=utf8mb4]
__mariadb_unset: 00000000-0000-0000-0000-000000000000
__mariadb_least_password: 12
# Printable ASCII without quotes, backslash and backquote, because the password is written into SQL and oned.conf.
__mariadb_good_password: '^[ !#-&(-\[\]-_a-~]{12,}$'
__mariadb_pending_file: /run/b2ct-restart-mariadb
__mariadb_unconfigured: /var/lib/b2ct/unconfigured-mariadb
