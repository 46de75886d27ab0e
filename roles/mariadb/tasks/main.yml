---
- name: Load the variables of this system
  ansible.builtin.import_tasks: facts.yml

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml
  when: mariadb_member == 'server'

- name: Refuse changes that would lose data
  ansible.builtin.import_tasks: protect_data.yml

- name: Prepare a single server for Galera
  ansible.builtin.include_tasks: convert.yml
  when:
    - mariadb_member == 'server'
    - mariadb_galera

- name: Set up TLS between the members
  ansible.builtin.include_tasks: certificate.yml
  when: mariadb_galera

- name: Install and configure the server
  ansible.builtin.include_tasks: server.yml
  when: mariadb_member == 'server'

- name: Form the cluster
  ansible.builtin.include_tasks: cluster.yml
  when:
    - mariadb_member == 'server'
    - mariadb_galera
    - __mariadb_installed.stat.exists

- name: Check whether the data are on this node
  ansible.builtin.include_tasks: failover.yml
  when: mariadb_failover

- name: Run the server
  ansible.builtin.include_tasks: run.yml
  when:
    - mariadb_member == 'server'
    - __mariadb_installed.stat.exists

- name: Secure the server, and create the database
  ansible.builtin.import_tasks: contents.yml
  when:
    - mariadb_member == 'server'
    - __mariadb_installed.stat.exists
    # The other servers of a cluster replicate it from the first one.
    - not mariadb_galera or inventory_hostname == (mariadb_galera_servers.keys() | first)
    # The standby node of an HA pair has no data.
    - __mariadb_here

- name: Back the database up every day
  ansible.builtin.import_tasks: backup.yml
  when: mariadb_member == 'server'

- name: Set up the arbitrator
  ansible.builtin.include_tasks: arbitrator.yml
  when: mariadb_member == 'arbitrator'
