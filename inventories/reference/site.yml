---
# The reference site: OpenNebula on an HA pair with Heartbeat and DRBD, two KVM hosts on a GFS2 SAN, squid and rOCCI.
# docs/tutorial/the-reference-site.md reaches it from `b2ct new`, and `make reference-site-test` runs it in the lab.
plugin: b2ct.cloud.site

site:
  name: reference
  domain: cloud.example.org
  label: REFERENCE
  timezone: Etc/UTC
  keyboard: us
  language: en_US.UTF-8
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org
  dns:
    servers: [192.0.2.53]
  time_servers: [ntp1.example.org]

networks:
  service:
    purpose: service
    ipv4:
      subnet: 10.20.0.0/24
      gateway: 10.20.0.1
      vm_ranges:
        - {first: 10.20.0.200, last: 10.20.0.249}
    service_addresses:
      control: 10.20.0.5           # the virtual IP of the front-end
  replica:                         # a direct cable between the control nodes
    purpose: private
    ipv4: {subnet: 10.21.0.0/24}

install:
  release: debian-13

opennebula:
  version: "7.4"
  images:
    debian-13: {cloud_image: debian-13-cloud, mode: "644"}
  templates:
    debian-13:
      mode: "644"
      attributes:
        CPU: 1
        MEMORY: 1024
        DISK: [{IMAGE: debian-13, SIZE: 10240}]
        NIC: [{NETWORK: service}]
        GRAPHICS: {TYPE: VNC, LISTEN: 0.0.0.0, RANDOM_PASSWD: true}
        CONTEXT: {NETWORK: true, SSH_PUBLIC_KEY: "$USER[SSH_PUBLIC_KEY]"}
  test_template: debian-13
  users:
    oneadmin:
      groups: [oneadmin]
      attributes:
        SSH_PUBLIC_KEY: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org

ha:
  address: control
  links: [replica, service]
  volumes:
    database: {mount: /var/lib/mysql}
    images: {mount: /var/lib/one}

cluster:
  name: reference
san:
  transport: fc
  luns:
    disk1: {wwid: "3600508b400105e210000900000490000", paths: 2}

squid:
  size: 10GiB
  packages: [.debian.org]

rocci:
  enabled: true

hardware:
  server:
    nics: [eno1]
    attach:
      service: {device: eno1, bridge: br-service}
    disk:
      rule: {type: ssd, min_size: 456GB, max_size: 505GB}
      size: 480GB
    volumes:
      root: {size: 20GiB, mount: /}
      swap: {purpose: swap, size: 4GiB}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}
    fence:
      - agent: fence_ipmilan
        options: {ip: "bmc-{node}.cloud.example.org", username: b2ct, lanplus: true}

node_defaults:
  roles: [hypervisor]
  hardware: server

nodes:
  control1:
    roles: [control, cache]
    nics: [eno1, eno2]
    attach: {service: {device: eno1}, replica: {device: eno2}}
    volumes:
      database: {purpose: drbd, size: 10GiB}
      images: {purpose: drbd, size: 100GiB}
      cache: {purpose: data, size: 20GiB, mount: /var/spool/squid}
    macs: {eno1: "52:54:00:20:00:11"}
    addresses: {service: 10.20.0.11, replica: 10.21.0.11}
  control2:
    roles: [control, cache]
    nics: [eno1, eno2]
    attach: {service: {device: eno1}, replica: {device: eno2}}
    volumes:
      database: {purpose: drbd, size: 10GiB}
      images: {purpose: drbd, size: 100GiB}
      cache: {purpose: data, size: 20GiB, mount: /var/spool/squid}
    macs: {eno1: "52:54:00:20:00:12"}
    addresses: {service: 10.20.0.12, replica: 10.21.0.12}
  node1:
    macs: {eno1: "52:54:00:20:00:21"}
    addresses: {service: 10.20.0.21}
  node2:
    macs: {eno1: "52:54:00:20:00:22"}
    addresses: {service: 10.20.0.22}
