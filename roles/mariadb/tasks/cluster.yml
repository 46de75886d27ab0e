---
- name: Allow state transfers in SELinux
  b2ct.cloud.selinux:
    policies:
      b2ct_galera: "{{ lookup('ansible.builtin.file', 'b2ct_galera.cil') }}"

- name: Check whether this server is in the cluster
  b2ct.cloud.query:
    argv: "{{ __mariadb_client }}"
    stdin: SHOW STATUS WHERE Variable_name = 'wsrep_cluster_status' AND Value = 'Primary';
  register: __mariadb_status
  failed_when: false  # a server that does not run is not in it

- name: Read the saved state of the cluster
  b2ct.cloud.query:
    argv: [sed, -n, "s/^uuid: *//p", "{{ __mariadb_data }}/grastate.dat"]
  register: __mariadb_grastate
  failed_when: false  # without the file it was never in a cluster

- name: Set facts about this server's state
  ansible.builtin.set_fact:
    __mariadb_was_primary: "{{ __mariadb_status.stdout is search('Primary') }}"
    __mariadb_knows_cluster: "{{ __mariadb_grastate.stdout | trim not in ['', __mariadb_unset] }}"

# Wait before the states are compared: a server that times out here then counts as absent, and the others do not bootstrap without it.
- name: Wait for transfers before this server restarts as a member
  ansible.builtin.include_tasks: transfers.yml
  when: not __mariadb_was_primary

- name: Compare the states of all servers
  ansible.builtin.set_fact:
    __mariadb_up: "{{ __mariadb_names | select('in', __mariadb_all_up) | list }}"
    __mariadb_former: "{{ __mariadb_names | select('in', __mariadb_all_former) | list }}"
    __mariadb_absent: "{{ __mariadb_names | reject('in', ansible_play_hosts) | list }}"
  vars:
    __mariadb_names: "{{ mariadb_galera_servers.keys() | list }}"
    __mariadb_vars: "{{ hostvars | dict2items | selectattr('key', 'in', ansible_play_hosts) }}"
    __mariadb_all_up: >-
      {{ __mariadb_vars | selectattr('value.__mariadb_was_primary', 'defined')
         | selectattr('value.__mariadb_was_primary') | map(attribute='key') | list }}
    __mariadb_all_former: >-
      {{ __mariadb_vars | selectattr('value.__mariadb_knows_cluster', 'defined')
         | selectattr('value.__mariadb_knows_cluster') | map(attribute='key') | list }}

- name: Refuse to bootstrap while a server is unreachable
  ansible.builtin.assert:
    that: __mariadb_absent | length == 0
    quiet: true
    fail_msg: >-
      No server of the cluster runs, and {{ __mariadb_absent | join(', ') }}, which may have newer data, is not part of this run;
      run the play for all servers
  when: __mariadb_up | length == 0

- name: Refuse to choose between the data of a stopped cluster
  ansible.builtin.assert:
    that: mariadb_galera_bootstrap_from in __mariadb_former
    quiet: true
    fail_msg: >-
      No server of the cluster runs, and {{ __mariadb_former | join(', ') }} have data of it. The server with the highest seqno in
      {{ __mariadb_data }}/grastate.dat has the newest data; where seqno is -1, galera_recovery prints it. Then choose that host:
      -e mariadb_galera_bootstrap_from=HOST. The others copy its data, and lose their own
  when:
    - __mariadb_up | length == 0
    - __mariadb_former | length > 0

- name: Mark this server as safe to bootstrap from
  ansible.builtin.replace:
    path: "{{ __mariadb_data }}/grastate.dat"
    regexp: "^safe_to_bootstrap: 0"
    replace: "safe_to_bootstrap: 1"
  when:
    - __mariadb_up | length == 0
    - mariadb_galera_bootstrap_from == inventory_hostname
    - __mariadb_grastate.rc == 0

- name: Bootstrap the cluster
  ansible.builtin.command:
    argv: [galera_new_cluster]
  changed_when: true  # it runs only where there is no cluster
  tags: [risk_data]  # the others replace their data with this server's
  when:
    - __mariadb_up | length == 0
    - inventory_hostname == __mariadb_seed

- name: Join the cluster
  ansible.builtin.systemd_service:
    name: "{{ __mariadb_service }}"
    state: restarted
  throttle: 1  # each takes a copy of all data from another one
  tags: [risk_data]
  when:
    - not __mariadb_was_primary
    - __mariadb_up | length > 0 or inventory_hostname != __mariadb_seed

- name: Wait until this server is synchronized
  ansible.builtin.command:
    argv: "{{ __mariadb_client }}"
    stdin: SHOW STATUS LIKE 'wsrep_local_state_comment';
  register: __mariadb_state
  until: __mariadb_state.stdout is search('Synced')
  retries: 60
  delay: 2
  changed_when: false  # read-only
  when: not ansible_check_mode
