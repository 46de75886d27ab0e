---
# Replaces OpenNebula's database by a dump, and keeps a dump of what was there:
#   ansible-playbook -i inventories/SITE/site.yml b2ct.cloud.database_restore \
#     -e mariadb_restore_consent=true -e mariadb_restore_file=opennebula-daily-….sql.gz
# `b2ct database restore` runs it under the lock of the site.
- name: Refuse to go on without a hypervisor or a control node
  hosts: "{{ query('b2ct.cloud.nodes', 'hypervisor', 'control') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check whether a hypervisor that was declared lost is reachable
      ansible.builtin.ping:
      register: database_restore_answer
      ignore_unreachable: true
      when: inventory_hostname in mariadb_restore_lost | default([])

    - name: Refuse to treat a reachable hypervisor as lost
      ansible.builtin.fail:
        msg: "{{ inventory_hostname }} answers, so it is not lost: its VMs may run"
      when: database_restore_answer.ping is defined

    - &survey
      name: List the VMs and disks on this node
      ansible.builtin.command:
        argv: >-
          {{ ['python3', '-Ic', lookup('b2ct.cloud.node_script', 'survey'), '--datastores',
              opennebula_frontend_datastore_folder
              | default(opennebula_node_datastore_folders | default(['/var/lib/one/datastores']) | first),
              ceph_client_user | default('libvirt')] + ceph_client_pools | default([]) }}
      register: database_restore_survey
      changed_when: false  # read-only
      check_mode: false
      when:
        - mariadb_restore_consent | default(false) | bool
        - query('b2ct.cloud.nodes', 'hypervisor') | length > 0
        - inventory_hostname not in mariadb_restore_lost | default([])

- name: Stop OpenNebula
  hosts: "{{ query('b2ct.cloud.nodes', 'control', 'database') }}"
  become: true
  gather_facts: false
  vars:
    # The VIP of an HA pair, which identifies the active node.
    database_restore_address: >-
      {{ (pair_heartbeat_address | default('', true) or pair_pacemaker_address | default('', true)).split('/') | first }}
    database_restore_active: >-
      {{ query('b2ct.cloud.nodes', 'ha') | map('extract', hostvars) | selectattr('database_restore_held.active', 'defined')
         | selectattr('database_restore_held.active') | map(attribute='inventory_hostname') | list }}
    database_restore_node: "{{ database_restore_active | first if mariadb_failover | default(false) else query('b2ct.cloud.nodes', 'database') | first }}"
    database_restore_ran_on: &ran_on >-
      {{ query('b2ct.cloud.nodes', 'control') | map('extract', hostvars) | selectattr('database_restore_opennebula.stdout', 'defined')
         | selectattr('database_restore_opennebula.stdout', 'eq', 'active') | map(attribute='inventory_hostname') | list }}
    # This marker file blocks b2ct's other commands, and tells a later run whether OpenNebula was stopped on purpose.
    database_restore_mark: &mark /var/lib/b2ct-database-restore.stopped
    database_restore_services: &services "{{ lookup('ansible.builtin.file', '../roles/opennebula_frontend/files/services.sh') }}"
  tasks:
    - name: Refuse without consent
      ansible.builtin.assert:
        that: mariadb_restore_consent | default(false) | bool
        quiet: true
        fail_msg: >-
          This replaces the whole database of OpenNebula by a dump; consent with: -e mariadb_restore_consent=true

    - name: Find the active node of the HA pair
      b2ct.cloud.pair_active:
        address: "{{ database_restore_address }}"
      register: database_restore_held
      when: inventory_hostname in query('b2ct.cloud.nodes', 'ha')

    - name: Refuse an HA pair without its database
      ansible.builtin.assert:
        that: database_restore_active | length == 1
        quiet: true
        fail_msg: >-
          {{ database_restore_address }}, the address of the failover pair, is on
          {{ database_restore_active | join(' and ') | default('no node', true) }}: see how it stands with b2ct ha status
      when: query('b2ct.cloud.nodes', 'ha') | length > 0

    - name: Choose the node whose database is replaced
      ansible.builtin.group_by:
        key: database_restore_here
      when: inventory_hostname == database_restore_node

    - name: Check the name of the dump
      ansible.builtin.include_role:
        name: b2ct.cloud.mariadb
        tasks_from: choose_dump.yml
      when: inventory_hostname == database_restore_node

    - name: Change nothing without the dump
      ansible.builtin.meta: end_host
      when: not hostvars[database_restore_node]['__mariadb_dump']['stat']['isreg'] | default(false)

    # Check the dump first: once loading has begun, OpenNebula cannot start until a complete dump is restored.
    - name: Change nothing with a damaged dump
      ansible.builtin.command:
        argv:
          - sh
          - -c
          - >-
            cd "${0%/*}" && { test ! -f "$0.sha256" || sha256sum --quiet --check "$0.sha256"; } && gzip --test "$0"
            && gzip --decompress --stdout "$0" | tail --lines=3 | grep --quiet '^-- Dump completed'
            || { echo "$0 is damaged or incomplete" >&2; exit 1; }
          - "{{ __mariadb_dump.stat.path }}"
      changed_when: false  # read-only
      check_mode: false
      any_errors_fatal: true
      when: inventory_hostname == database_restore_node

    - name: Wait until no VM or image is being copied
      b2ct.cloud.wait_for_transfers:
        timeout: "{{ opennebula_frontend_transfer_timeout | default(omit) }}"
        ignore: "{{ opennebula_frontend_ignored_transfers | default(omit) }}"
      any_errors_fatal: true
      when: inventory_hostname in query('b2ct.cloud.nodes', 'control')

    - name: Let the next deployment run the roles whose work is in the database
      ansible.builtin.include_role:
        name: b2ct.cloud.mariadb
        tasks_from: receipts.yml
      when: inventory_hostname in query('b2ct.cloud.nodes', 'control')

    - name: Check whether OpenNebula runs
      ansible.builtin.command:
        argv: [systemctl, is-active, opennebula]
      register: database_restore_opennebula
      changed_when: false  # read-only
      failed_when: false
      check_mode: false
      when: inventory_hostname in query('b2ct.cloud.nodes', 'control')

    # On all control nodes: the services of an HA pair may move before the next run.
    - name: Record that a restore has started
      ansible.builtin.lineinfile:
        line: "A restore of the database {{ 'has stopped OpenNebula' if database_restore_ran_on else 'has found OpenNebula stopped' }}."
        path: "{{ database_restore_mark }}"
        create: true
        mode: "0644"
      when: inventory_hostname in query('b2ct.cloud.nodes', 'control')

    - name: Keep OpenNebula stopped, also over a restart or a failover
      ansible.builtin.command:
        argv: [sh, -c, "{{ database_restore_services }}", services.sh, stop, "{{ 'active' if inventory_hostname in database_restore_active else 'standby' }}"]
      changed_when: true  # it masks the units
      any_errors_fatal: true
      when: inventory_hostname in query('b2ct.cloud.nodes', 'control')

- name: Find VMs and disks that the dump may lack
  hosts: "{{ query('b2ct.cloud.nodes', 'hypervisor', 'control') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - *survey

- name: Restore the dump
  hosts: database_restore_here
  become: true
  gather_facts: false
  vars:
    database_restore_mark: *mark
    database_restore_front: >-
      {{ query('b2ct.cloud.nodes', 'control') | map('extract', hostvars) | selectattr('database_restore_held.active', 'defined')
         | selectattr('database_restore_held.active') | map(attribute='inventory_hostname') | first | default(query('b2ct.cloud.nodes', 'control') | first) }}
    database_restore_upgrade: "{{ lookup('ansible.builtin.file', '../roles/opennebula_frontend/files/upgrade.sh') }}"
  tasks:
    - name: Replace the database, or say what state it is left in
      block:
        - name: Record that the database may be incomplete
          ansible.builtin.lineinfile:
            line: The database may be incomplete until a restore succeeds.
            path: "{{ database_restore_mark }}"
            create: true
            mode: "0644"
          delegate_to: "{{ item }}"
          loop: "{{ query('b2ct.cloud.nodes', 'control') }}"

        - name: Replace the database
          ansible.builtin.include_role:
            name: b2ct.cloud.mariadb
            tasks_from: restore.yml

        - name: Check whether the dump is one of an older release
          ansible.builtin.command:
            argv: [runuser, -u, oneadmin, --, onedb, version]
          delegate_to: "{{ database_restore_front }}"
          register: database_restore_version
          changed_when: false  # read-only
          failed_when: database_restore_version.rc | default(0) == 3  # the dump is newer than the packages

        - name: Migrate a dump of an older release
          when: database_restore_version.rc | default(0) == 2 and 'Update required' in database_restore_version.stdout
          delegate_to: "{{ database_restore_front }}"
          block:
            - name: Install the migrators
              b2ct.cloud.package:
                name: "{{ (hostvars[database_restore_front].opennebula_frontend_version | b2ct.cloud.opennebula_line).migration_packages }}"

            - name: Migrate the database
              ansible.builtin.command:
                argv: [sh, -c, "{{ database_restore_upgrade }}", upgrade.sh, restored-database]
              changed_when: true  # it runs only for an older dump

        - name: Keep IDs, addresses and VMs from being used twice
          ansible.builtin.command:
            argv:
              - python3
              - -Ic
              - "{{ lookup('b2ct.cloud.node_script', 'reconcile') }}"
              - "{{ mariadb_database | default('opennebula') }}"
            stdin: >-
              {{ dict(database_restore_asked | zip(database_restore_asked | map('extract', hostvars, ['database_restore_survey', 'stdout'])
                 | map('from_json'))) | combine(dict.fromkeys(mariadb_restore_lost | default([]))) | to_json }}
          vars:
            database_restore_asked: "{{ query('b2ct.cloud.nodes', 'hypervisor', 'control') | difference(mariadb_restore_lost | default([])) }}"
          register: database_restore_findings
          changed_when: true  # it raises the counters
          when: query('b2ct.cloud.nodes', 'hypervisor') | length > 0

        - name: Report what differs between the dump and the nodes
          ansible.builtin.debug:
            msg: "{{ database_restore_findings.stdout }}"
          when: database_restore_findings.stdout | default('') | length > 0
          tags: [unfinished]
      rescue:
        - name: Report that OpenNebula stays stopped
          ansible.builtin.fail:
            msg: >-
              The restore failed, and OpenNebula stays stopped. Run the restore again, with this dump or another one;
              it starts OpenNebula if that ran before.

- name: Start OpenNebula again
  hosts: "{{ query('b2ct.cloud.nodes', 'control') }}"
  become: true
  gather_facts: false
  vars:
    database_restore_mark: *mark
    database_restore_services: *services
    database_restore_start: >-
      {{ 'crm_resource --resource b2ct-unit-opennebula --meta --delete-parameter target-role'
         if inventory_hostname in query('b2ct.cloud.nodes', 'pair_pacemaker') and 'opennebula.service' in pair_pacemaker_units | default([])
         else 'systemctl start opennebula' }}
    database_restore_line: "{{ opennebula_frontend_version | default('7') | b2ct.cloud.opennebula_line }}"
    database_restore_units: "{{ database_restore_line.core_units + database_restore_line.services | map(attribute='unit') | list + ['opennebula-hem'] }}"
    database_restore_starts: "{{ database_restore_home | bool and 'has stopped' in database_restore_marked.stdout | default('') }}"
    database_restore_ran_on: *ran_on
    database_restore_belongs_here: >-
      {{ database_restore_held.active | default(false) if opennebula_frontend_failover_address | default('')
         else opennebula_frontend_active | default(inventory_hostname == query('b2ct.cloud.nodes', 'control') | first) | bool }}
    database_restore_home: >-
      {{ inventory_hostname in database_restore_ran_on if database_restore_ran_on else database_restore_belongs_here | bool }}
  tasks:
    - name: Change nothing without a restored database
      ansible.builtin.meta: end_host
      when: >-
        groups['database_restore_here'] | default([]) | map('extract', hostvars) | selectattr('database_restore_findings', 'defined')
        | map(attribute='database_restore_findings') | select('success') | list | length == 0

    - name: Check whether a restore has stopped OpenNebula
      ansible.builtin.command:
        argv: [cat, "{{ database_restore_mark }}"]
      register: database_restore_marked
      changed_when: false  # read-only

    - name: Unmask OpenNebula on the nodes where it stays stopped
      ansible.builtin.command:
        argv: [sh, -c, "{{ database_restore_services }}", services.sh, start, standby]
      changed_when: true  # it was masked
      when: not database_restore_starts | bool

    - name: Start OpenNebula
      ansible.builtin.command:
        argv: "{{ ['sh', '-c', database_restore_services, 'services.sh', 'start', 'active'] + database_restore_units }}"
      changed_when: true  # it was stopped
      when: database_restore_starts | bool

    - name: Wait until OpenNebula runs
      ansible.builtin.command:
        argv: [systemctl, is-active, opennebula]
      register: database_restore_started
      until: database_restore_started.rc == 0
      retries: 60
      delay: 2
      changed_when: false  # read-only
      when: [database_restore_starts | bool, not ansible_check_mode]

    - name: Report that OpenNebula is stopped
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }}: OpenNebula is stopped, as it was before the restore. Start it there: {{ database_restore_start }}"
      when: [database_restore_home | bool, not database_restore_starts | bool, not ansible_check_mode]
      tags: [unfinished]

    - name: Remove the restore's marker file
      ansible.builtin.file:
        path: "{{ database_restore_mark }}"
        state: absent
