---
- name: Install MariaDB as on a node of the pair, with a dummy for its package
  hosts: control1
  become: true
  gather_subset: [min]
  tasks:
    - name: Install and configure the server
      ansible.builtin.include_role:
        name: b2ct.cloud.mariadb
        tasks_from: server.yml
      vars:
        mariadb_failover: true
        __mariadb_here: false
        __mariadb_packages: [bash]
        __mariadb_program: /bin/true
        __mariadb_service: dummy
        __mariadb_configuration: /etc/dummy.cnf
