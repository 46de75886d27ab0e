---
# Variables named cloud_* are this inventory's own. All others belong to the role whose name they begin with.
cloud_domain: cloud.example.org
cloud_subnet: 192.0.2.0/24
cloud_version: "7.4"
# On Enterprise Linux 9, the URL ends with AlmaLinux/9/x86_64.
cloud_repository: https://downloads.opennebula.io/repo/{{ cloud_version }}/Debian/13
cloud_frontend: "{{ query('b2ct.cloud.nodes', 'control') | first }}"
cloud_frontend_address: "{{ hostvars[cloud_frontend].ansible_host }}"

base_time_servers: [192.0.2.5]
# To allow only SSH keys, list your accounts in base_admins and set this to true.
base_ssh_harden: false
# This replaces /etc/hosts. Remove it if your DNS resolves the inventory names.
base_hosts:
  - {address: 192.0.2.11, names: ["control1.{{ cloud_domain }}", control1]}
  - {address: 192.0.2.21, names: ["node1.{{ cloud_domain }}", node1]}
  - {address: 192.0.2.22, names: ["node2.{{ cloud_domain }}", node2]}
  - {address: 192.0.2.31, names: ["cache1.{{ cloud_domain }}", cache1]}
# A host in several groups gets the ports of each.
base_firewall_rules: >-
  {{ cloud_control_ports | default([]) + cloud_hypervisor_ports | default([]) + cloud_cache_ports | default([]) }}

tls_authority: "{{ cloud_frontend }}"
tls_permitted: ["{{ cloud_domain }}", "{{ cloud_subnet }}"]
