hosts: together
includes: [package_hold]
reads: [groups, opennebula_frontend_ignored_transfers, opennebula_frontend_transfer_timeout]
packages:
  __mariadb_packages: mariadb_member == 'server'
  __mariadb_galera_packages: mariadb_member == 'server' and mariadb_galera
  __mariadb_arbitrator_packages: mariadb_member == 'arbitrator'
backup:
  database:
    what: OpenNebula's database
    group: database
    alike: true
    when: {mariadb_member: server}
    # On Enterprise Linux, sudo's PATH lacks /usr/local/sbin.
    files: dump=$(PATH=$PATH:/usr/local/sbin b2ct-database-backup restic) && printf '%s\n' "$dump" "$dump.sha256"
    found: mariadb --skip-column-names --execute "SELECT 1 FROM information_schema.TABLES WHERE TABLE_NAME = 'pool_control'" | grep -q 1
    load: PATH=$PATH:/usr/local/sbin b2ct-database-restore --replace-database ${DISCARD:+--discard-current} "$1"
    room: /var/backups/b2ct/database
