---
# A server that joins a Galera cluster loses its data to the state transfer. These checks come before any node is configured,
# because a server with Galera in its configuration would join at its next start.
- name: Find out which data this node has
  b2ct.cloud.query:
    argv: [sh, -s, "{{ __mariadb_program }}", "{{ __mariadb_data }}", "{{ mariadb_database }}"]
    stdin: "{{ lookup('ansible.builtin.file', 'data.sh') }}"
  register: __mariadb_probe

- name: Set a fact about this node's data
  ansible.builtin.set_fact:
    __mariadb_held: "{{ __mariadb_probe.stdout | from_json | combine({'host': inventory_hostname}) }}"

- name: Refuse to continue alone with outdated data
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} may lack the latest commits: it is a member of a Galera cluster, but is neither synchronized nor
      the last one that stopped. Let it join the cluster again before you make it the single server. If it does have the newest
      data, add -e mariadb_galera_bootstrap_from={{ inventory_hostname }}; see docs/optional/use-galera-and-lvs.md, Change the mode
  when:
    - not mariadb_galera
    - not mariadb_failover  # the data are on the replicated volume
    - __mariadb_held.kind == 'member'
    - not __mariadb_held.current
    - mariadb_galera_bootstrap_from != inventory_hostname

- name: Protect the data of a Galera cluster
  ansible.builtin.include_tasks: protect_cluster.yml
  when: mariadb_galera
