---
- name: Wait until no VM or image is being copied
  b2ct.cloud.wait_for_transfers:
    timeout: "{{ opennebula_frontend_transfer_timeout }}"
    ignore: "{{ opennebula_frontend_ignored_transfers }}"
