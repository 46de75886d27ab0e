---
__mariadb_packages: [mariadb-server, mariadb-client]
__mariadb_galera_packages: [galera-4, rsync, stunnel4]
__mariadb_arbitrator_packages: [galera-arbitrator-4]
__mariadb_program: /usr/sbin/mariadbd
__mariadb_configuration: /etc/mysql/mariadb.conf.d/60-b2ct.cnf
__mariadb_provider: /usr/lib/galera/libgalera_smm.so
__mariadb_arbitrator_service: garb
__mariadb_arbitrator_configuration: /etc/default/garb
# Debian's package creates the system tables. On Enterprise Linux, the unit does that.
__mariadb_package_creates_tables: true
