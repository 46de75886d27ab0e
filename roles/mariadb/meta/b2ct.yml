hosts: together
reads: [groups]
packages:
  __mariadb_packages: mariadb_member == 'server'
  __mariadb_galera_packages: mariadb_member == 'server' and mariadb_galera
  __mariadb_arbitrator_packages: mariadb_member == 'arbitrator'
