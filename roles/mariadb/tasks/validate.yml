---
- name: Refuse a missing or unusable password
  ansible.builtin.fail:
    msg: >-
      The password of {{ mariadb_user }} is missing, shorter than {{ __mariadb_least_password }} characters, or contains a
      quote, a backslash or a character outside ASCII; set vault_opennebula_db_password with: b2ct vault edit SITE
      (without site.yml, set mariadb_password)
  when: mariadb_password | default('', true) is not match(__mariadb_good_password)

- name: Refuse a cluster with too few or an even number of members
  ansible.builtin.assert:
    that:
      - mariadb_galera_servers | length >= 2
      - mariadb_galera_address in mariadb_galera_members
      - mariadb_galera_members | length is not divisibleby 2
    quiet: true
    fail_msg: >-
      A Galera cluster has at least two servers and an odd number of members; there are
      {{ mariadb_galera_servers | length }} servers and {{ mariadb_galera_members | length }} members
      ({{ mariadb_galera_members | join(', ') }}), the address of this one is {{ mariadb_galera_address | default('not set', true) }}
  when: mariadb_galera
