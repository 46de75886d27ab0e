---
# The address after the change, at which the change is confirmed.
__network_address: >-
  {{ hostvars[inventory_hostname]['ansible_host'] | default(inventory_hostname) }}
# The address before the change; the same one, unless the host gets another address.
__network_current_address: >-
  {{ network_current_addresses[inventory_hostname] | default(__network_address) }}
__network_program: /usr/libexec/b2ct/network-transaction
# The rollback timer's delay, plus the time needed to restore the network.
__network_undo_seconds: "{{ network_confirm_seconds | int + 90 }}"
__network_files: >-
  {{ network_interfaces | b2ct.cloud.network_files(__network_backend, inventory_hostname,
                                                   network_dns_servers, network_dns_search) }}
__network_changes: "{{ __network_staged.changes | join('; ') }}"
