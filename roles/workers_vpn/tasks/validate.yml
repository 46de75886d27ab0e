---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - workers_vpn_address | length > 0
      - workers_vpn_reach | length > 0
    quiet: true
    fail_msg: >-
      Set workers_vpn_address, such as 10.99.0.1/22, and the ports that workers may use in workers_vpn_reach.

- name: Require the package nftables
  ansible.builtin.wait_for:
    path: /usr/sbin/nft
    timeout: 3
    msg: The package nftables is not installed. Run the role base first.
  when: not ansible_check_mode
