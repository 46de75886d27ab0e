# The site torino: b2ct builds its install media and its Ansible inventory from this file.
#   check it:        b2ct check torino
#   look at it:      b2ct show torino
#   all settings:    docs/reference/site.md, or in your editor after
#                    b2ct schema -o inventories/torino/site.schema.json
# yaml-language-server: $schema=site.schema.json
#
# Passwords do not belong here: they are encrypted in vault.yml, next to this file.
plugin: b2ct.cloud.site

site:
  name: torino
  domain: cloud.example.org
  label: TORINO              # volume label of the USB keys, 11 characters at most
  timezone: Etc/UTC
  keyboard: us
  language: en_US.UTF-8
  admins:                      # each gets an account with sudo on every node
    - name: admin
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org
  dns:
    servers: [192.0.2.53]
  time_servers: [pool.ntp.org]

networks:
  service:                     # installation, ssh and storage
    purpose: service
    ipv4:
      subnet: 10.20.0.0/24
      gateway: 10.20.0.1
      vm_ranges:               # for trusted VMs only: they share this network with the nodes
        - {first: 10.20.0.200, last: 10.20.0.249}
  # A network for VMs, on its own VLAN:
  # private:
  #   purpose: private
  #   vlan: 30
  #   ipv4:
  #     subnet: 10.30.0.0/16
  #     vm_ranges:
  #       - {first: 10.30.1.0, last: 10.30.250.255}

install:
  release: almalinux-9
  # serial_console: ttyS0,115200n8
  # mirrors:
  #   almalinux-9: {url: https://mirror.cloud.example.org/almalinux-9}

opennebula:
  version: "7.4"               # its release line
  images:
    debian-13: {cloud_image: debian-13-cloud}       # others: b2ct base list
  templates:
    debian-13:
      attributes:
        CPU: 1
        MEMORY: 1024           # in MB
        DISK: [{IMAGE: debian-13, SIZE: 10240}]
        NIC: [{NETWORK: service}]
        GRAPHICS: {TYPE: VNC, LISTEN: 0.0.0.0, RANDOM_PASSWD: true}   # the console in the web interface
        # A user's VMs accept the ssh key in that user's SSH_PUBLIC_KEY attribute.
        # TOKEN lets a guest use OneGate. Images with one-context report READY; cloud-init does not.
        CONTEXT: {NETWORK: true, SSH_PUBLIC_KEY: "$USER[SSH_PUBLIC_KEY]", TOKEN: true, REPORT_READY: true}
  test_template: debian-13     # `b2ct verify` starts a test VM from it, then deletes it
  users:
    oneadmin:
      groups: [oneadmin]
      attributes:
        SSH_PUBLIC_KEY: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org

hardware:
  # A hardware profile: settings shared by identical servers. A node can override any of them.
  server:
    nics: [eno1]               # as `ip link` names them on the server
    attach:
      service: {device: eno1, bridge: br-service}   # the bridge is for VMs
      # private: {device: eno1, bridge: br-private}
    disk:
      # If a rule matches several fixed disks, or none, the installer stops and erases nothing. To
      # choose among identical disks, set by_path: pci-0000:3b:00.0-nvme-1 here, or for each node
      # by_id: wwn-0x5000c500a1b2c3d4 or serial: S4EVNX0 (lsblk -do +SERIAL).
      rule: {type: any, min_size: 100GB}
    volumes:                   # one LVM volume group on that disk
      root: {size: 20GiB, mount: /}
      swap: {purpose: swap, size: 4GiB}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

node_defaults:                 # so a new hypervisor needs only its name, macs: and addresses:
  roles: [hypervisor]
  hardware: server

nodes:
  # The installer recognises a server by a MAC address or its serial number, and then asks nothing
  # about it. `b2ct discover` adds both here after the servers have booted the USB key.
  # To add them by hand: macs: {eno1: "52:54:00:12:34:56"} or serial: CZ3001AAAA
  control1:
    roles: [control]
    hardware: server
    attach: {service: {device: eno1}}   # no VMs, so no bridge
    addresses: {service: 10.20.0.11}
  node1:
    roles: [hypervisor]
    hardware: server
    addresses: {service: 10.20.0.21}
  node2:
    roles: [hypervisor]
    hardware: server
    addresses: {service: 10.20.0.22}
