---
# If the dump fails, this server leaves the play, and the others refuse to bootstrap without it.
- name: Dump the single server's database
  when: __mariadb_held.kind == 'standalone' and __mariadb_held.cloud
  block:
    # After an interrupted conversion, a stopped server would wait for a cluster. That run has made the dump.
    - name: Check whether the server is configured for Galera
      b2ct.cloud.query:
        argv: [grep, --quiet, --no-messages, ^wsrep-on, "{{ __mariadb_configuration }}"]
      register: __mariadb_converted
      failed_when: false  # an adopted server has no such file

    - name: Install the backup program
      ansible.builtin.import_tasks: backup_programs.yml

    - name: Start the single server
      b2ct.cloud.systemd_service:
        name: "{{ __mariadb_service }}"
        state: started
      when: __mariadb_converted.rc != 0

    - name: Wait for transfers before the conversion begins
      ansible.builtin.include_tasks: transfers.yml

    - name: Dump the database before it becomes a cluster
      ansible.builtin.command:
        argv: [/usr/local/sbin/b2ct-database-backup, before-galera]
      changed_when: true  # it writes a dump
      when: __mariadb_converted.rc != 0
