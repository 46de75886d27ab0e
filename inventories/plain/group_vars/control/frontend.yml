---
opennebula_frontend_version: "{{ cloud_version }}"
opennebula_frontend_repository: "{{ cloud_repository }}"
opennebula_frontend_password: "{{ vault_oneadmin_password }}"
opennebula_frontend_address: "{{ cloud_frontend_address }}"
opennebula_frontend_url: https://{{ cloud_frontend_address }}
opennebula_frontend_names: ["{{ inventory_hostname }}.{{ cloud_domain }}", "{{ cloud_frontend_address }}"]
# A new front-end refuses to start an empty cloud if these hosts have VMs.
opennebula_frontend_peers: "{{ (groups['control'] + groups['hypervisor']) | unique }}"

tls_certificates:
  - {name: opennebula, hosts: "{{ opennebula_frontend_names }}", reload: [nginx.service]}

cloud_hypervisors: "{{ groups['hypervisor'] | map('extract', hostvars, 'ansible_host') | list or ['127.0.0.1'] }}"
cloud_control_ports:
  - {name: OpenNebula, ports: ["80", "443"]}
  - {name: host monitoring, ports: ["4124"], sources: "{{ cloud_hypervisors }}"}
  - {name: host monitoring, ports: ["4124"], sources: "{{ cloud_hypervisors }}", protocol: udp}

# Keep these: OpenNebula's drivers pass such attributes from users to their scripts unchecked.
# Ceph datastores need more of them: see docs/reference/opennebula.md.
opennebula_frontend_settings:
  VM_RESTRICTED_ATTR: >-
    {{ ['DISK'] | product(cloud_restricted_disk) | map('join', '/') | list
       + ['NIC', 'NIC_ALIAS', 'NIC_DEFAULT'] | product(cloud_restricted_nic) | map('join', '/') | list }}
  USER_RESTRICTED_ATTR: [LOGIN_TOKEN/TOKEN, LOGIN_TOKEN/EGID, LOGIN_TOKEN, B2CT_BANNED]
cloud_restricted_disk: [ISCSI_HOST, ISCSI_USER, ISCSI_USAGE, ISCSI_IQN, GLUSTER_HOST, GLUSTER_VOLUME]
cloud_restricted_nic: [PHYDEV, VN_MAD, BRIDGE_TYPE, TARGET, MTU, CONF, BRIDGE_CONF, OVS_BRIDGE_CONF, IP_LINK_CONF,
                       OUTER_VLAN_ID, VLAN_TAGGED_ID, CVLANS, QINQ_TYPE, VXLAN_MODE, VXLAN_TEP, VXLAN_MC, TRUST,
                       SPOOFCHK, FILTER_IP_SPOOFING, FILTER_MAC_SPOOFING]
