---
- name: Check whether the replicated volume is mounted here
  b2ct.cloud.query:
    argv: [mountpoint, "{{ __mariadb_data }}"]
  register: __mariadb_mounted
  failed_when: false  # the peer may have mounted it

- name: Set whether the data are on this node
  ansible.builtin.set_fact:
    __mariadb_here: "{{ __mariadb_mounted.rc == 0 }}"

- name: Refuse an HA pair in which no node has mounted the data
  ansible.builtin.fail:
    msg: no control node has mounted {{ __mariadb_data }}, so the database cannot be set up; b2ct ha status shows why
  when:
    - ansible_play_hosts | map('extract', hostvars, '__mariadb_here') | select | list | length == 0
    - query('b2ct.cloud.nodes', 'ha') | length > 0
    - query('b2ct.cloud.nodes', 'ha') | difference(ansible_play_hosts) | length == 0
    - not ansible_check_mode

# If a failover happened during the installation, the package has created the tables under the mount point, not on the volume.
- name: Create the system tables on the replicated volume
  ansible.builtin.command:
    argv: [mariadb-install-db, --user=mysql, --skip-test-db, --skip-name-resolve, "--datadir={{ __mariadb_data }}"]
    creates: "{{ __mariadb_data }}/mysql/user.frm"
  when: __mariadb_here and __mariadb_package_creates_tables | default(false)

- name: Let the HA pair start MariaDB
  b2ct.cloud.file:
    path: "{{ __mariadb_unconfigured }}"
    state: absent
