---
- name: Refuse to leave a host without a network
  ansible.builtin.assert:
    that: network_interfaces | length > 0
    quiet: true
    fail_msg: >-
      network_interfaces is empty: {{ inventory_hostname }} would lose its network.
      Give the node attach: and addresses: in site.yml. Without site.yml, set network_interfaces,
      or keep the present network with --skip-tags network

- name: Refuse a timeout that is too short
  ansible.builtin.assert:
    that: network_confirm_seconds | int >= 30
    quiet: true
    fail_msg: >-
      network_confirm_seconds is {{ network_confirm_seconds }}, which is too short to configure a network
      and log in again: set it to 30 or more
