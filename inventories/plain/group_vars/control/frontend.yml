---
opennebula_frontend_version: "{{ cloud_version }}"
opennebula_frontend_repository: "{{ cloud_repository }}"
opennebula_frontend_password: "{{ vault_oneadmin_password }}"
opennebula_frontend_address: "{{ cloud_frontend_address }}"
opennebula_frontend_url: https://{{ cloud_frontend_address }}
opennebula_frontend_names: ["{{ inventory_hostname }}.{{ cloud_domain }}", "{{ cloud_frontend_address }}"]
# A new front-end refuses to start an empty cloud if these hosts have VMs.
opennebula_frontend_peers: "{{ (query('b2ct.cloud.nodes', 'control') + query('b2ct.cloud.nodes', 'hypervisor')) | unique }}"

tls_certificates:
  - {name: opennebula, hosts: "{{ opennebula_frontend_names }}", reload: [nginx.service]}

cloud_hypervisors: "{{ query('b2ct.cloud.nodes', 'hypervisor') | map('extract', hostvars, 'ansible_host') | list or ['127.0.0.1'] }}"
cloud_control_ports:
  - {name: OpenNebula, ports: ["80", "443"]}
  - {name: host monitoring, ports: ["4124"], sources: "{{ cloud_hypervisors }}"}
  - {name: host monitoring, ports: ["4124"], sources: "{{ cloud_hypervisors }}", protocol: udp}
