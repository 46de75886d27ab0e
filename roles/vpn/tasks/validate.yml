---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - vpn_key | length > 0
      - vpn_gateway | length > 0
    quiet: true
    fail_msg: >-
      Set vpn_key to a private WireGuard key, and vpn_gateway to the address of the VM gateway.

- name: Require the package nftables
  ansible.builtin.wait_for:
    path: /usr/sbin/nft
    timeout: 3
    msg: The package nftables is not installed. Run the role base first.
  when: not ansible_check_mode
