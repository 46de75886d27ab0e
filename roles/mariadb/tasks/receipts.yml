---
- name: Remove the receipts of the roles whose work is in the database
  ansible.builtin.script:
    cmd: b2ct-database-receipts {{ __mariadb_receipts | quote }}
    executable: python3
  register: __mariadb_receipts_removed
  changed_when: "'removed' in __mariadb_receipts_removed.stdout | default('')"
