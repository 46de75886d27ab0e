---
opennebula_objects_hosts:
  - {name: node1, drivers: kvm}
  - {name: node2, drivers: kvm}

opennebula_objects_networks:
  - name: lan
    vn_mad: fw
    bridge: br0  # must exist on each KVM host
    ranges:
      - {type: IP4, ip: 192.0.2.200, size: 50}
    attributes:
      NETWORK_ADDRESS: 192.0.2.0
      NETWORK_MASK: 255.255.255.0
      GATEWAY: 192.0.2.1
      DNS: 192.0.2.1
      FILTER_IP_SPOOFING: "YES"
      FILTER_MAC_SPOOFING: "YES"
      CONF: keep_empty_bridge=true

opennebula_objects_images:
  - name: debian-13
    datastore: default
    type: os
    # A URL, or a file in /var/tmp on the front-end.
    path: https://cloud.debian.org/images/cloud/trixie/latest/debian-13-generic-amd64.qcow2
    attributes: {DEV_PREFIX: vd}

opennebula_objects_templates:
  - name: debian-13
    attributes:
      CPU: 1
      MEMORY: 1024
      DISK: [{IMAGE: debian-13}]
      NIC: [{NETWORK: lan}]
      GRAPHICS: {TYPE: VNC, LISTEN: 0.0.0.0, RANDOM_PASSWD: true}
      CONTEXT:
        NETWORK: true
        SSH_PUBLIC_KEY: $USER[SSH_PUBLIC_KEY]

opennebula_objects_users:
  - name: oneadmin
    groups: [oneadmin]
    attributes:
      SSH_PUBLIC_KEY: ssh-ed25519 YOUR-PUBLIC-KEY
