---
# oned restarts together with a MariaDB on its own node. On another node, it could not record the end of a transfer.
- name: Wait until no VM or image is being copied
  b2ct.cloud.wait_for_transfers:
    timeout: "{{ opennebula_frontend_transfer_timeout | default(omit) }}"
    ignore: "{{ opennebula_frontend_ignored_transfers | default(omit) }}"
  delegate_to: "{{ item }}"
  loop: "{{ query('b2ct.cloud.nodes', 'control') | default([inventory_hostname], true) }}"
  register: __mariadb_transfers  # with --force-handlers, handlers run even after a failure
