---
- name: Require the variables that have no usable default
  ansible.builtin.assert:
    that:
      - vm_network_address | length > 0
      - vm_network_gateway | length == 0 or vm_network_subnet | length > 0
    quiet: true
    fail_msg: >-
      Set vm_network_address to this host's IP address. A host with vm_network_gateway also needs vm_network_subnet.

- name: Require the package nftables
  ansible.builtin.wait_for:
    path: /usr/sbin/nft
    timeout: 3
    msg: The package nftables is not installed. Run the role base first.
  when: vm_network_gateway | length > 0 and not ansible_check_mode
