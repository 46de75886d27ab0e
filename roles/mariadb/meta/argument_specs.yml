---
argument_specs:
  main:
    short_description: MariaDB or Galera database for OpenNebula
    description:
      - Sets up a MariaDB server for local connections, or a Galera cluster, with OpenNebula's database and account.
      - A timer dumps the database every day; C(playbooks/database_restore.yml) restores a dump.
    examples: |
      - name: Set up OpenNebula's database
        hosts: database
        become: true
        vars:
          mariadb_password: "{{ vault_opennebula_db_password }}"
        roles:
          - b2ct.cloud.mariadb
    options:
      mariadb_member:
        type: str
        choices: [server, arbitrator]
        description: Whether this host is a database server, or an arbitrator that only votes in a Galera cluster.
      mariadb_failover:
        type: bool
        description: >-
          Whether the data is on a replicated volume of an HA pair. The pair then starts the server on the active node;
          it is not enabled at boot.
      mariadb_bind_address:
        type: str
        description: Address on which the server listens.
      mariadb_port:
        type: int
        description: TCP port on which the server listens.
      mariadb_database:
        type: str
        description: Name of the database.
      mariadb_user:
        type: str
        description: Account that owns the database.
      mariadb_user_hosts:
        type: list
        elements: str
        description: Hosts from which the account may connect.
      mariadb_password:
        type: str
        description: Password of the account, from the vault; at least 12 characters, without quotes or backslashes.
      mariadb_buffer_pool:
        type: int
        description: InnoDB buffer pool size in bytes.
      mariadb_max_connections:
        type: int
        description: Maximum number of connections.
      mariadb_galera:
        type: bool
        description: Whether the servers form a Galera cluster.
      mariadb_galera_name:
        type: str
        description: Name of the cluster.
      mariadb_galera_servers:
        type: dict
        description: Addresses of the cluster's servers by inventory name.
      mariadb_galera_members:
        type: list
        elements: str
        description: Addresses of all members, including the arbitrator.
      mariadb_galera_address:
        type: str
        description: Address of this member.
      mariadb_galera_certificate:
        type: path
        description: >-
          Directory with the certificate (C(cert.pem), C(key.pem)) with which members authenticate each other, as
          created by the C(tls) role. The CA certificate is C(../ca.pem). All traffic between members uses TLS.
      mariadb_galera_group:
        type: str
        description: Group that may read the certificate's key.
      mariadb_galera_bootstrap_from:
        type: str
        description: >-
          Host from which to bootstrap the cluster after all servers were down. The other servers copy its data and lose
          their own. Also the consent to make this host the single server although it may lack commits.
      mariadb_backup_folder:
        type: path
        description: Directory for dumps, readable only by root.
      mariadb_backup_time:
        type: str
        description: Time of the daily dump.
      mariadb_backup_keep:
        type: int
        description: Number of dumps to keep.
      mariadb_restore_file:
        type: path
        description: Dump that C(playbooks/database_restore.yml) restores, by name or absolute path. If empty, the dumps are listed.
      mariadb_restore_consent:
        type: bool
        description: Consent to replace the whole database with that dump.
      mariadb_restore_discard:
        type: bool
        description: Consent to continue if the current database cannot be dumped first. Its contents are then lost.
      mariadb_restore_lost:
        type: list
        elements: str
        description: >-
          Hypervisors that the restore need not query, because they are off and will stay off until reinstalled.
      mariadb_secure_logging:
        type: bool
        description: Whether to hide the password in Ansible's output.
