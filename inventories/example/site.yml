---
# The example site: an HA pair of control nodes, three hypervisors and a cache.
# The documentation, `make demo` and the tests use it. Check it with
#   b2ct check inventories/example
# Do not use the passwords in vault.yml and vault-password.example: everybody
# can read them.
plugin: b2ct.cloud.site

site:
  name: example
  domain: cloud.example.org
  label: B2CT-EXAMPL
  timezone: Europe/Rome
  keyboard: it
  language: en_US.UTF-8
  admins:
    - name: ada
      full_name: Ada Example
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org
  dns:
    servers: [192.0.2.53, "2001:db8::53"]
  time_servers: [ntp1.example.org, ntp2.example.org]

networks:
  service:
    purpose: service
    mtu: 9000
    ipv4:
      subnet: 10.20.0.0/24
      gateway: 10.20.0.1
    service_addresses:
      control: 10.20.0.5
  private:
    purpose: private
    vlan: 30
    ipv4:
      subnet: 10.30.0.0/16
      gateway: 10.30.0.1           # the workers reach the cache through it
      vm_ranges:
        - {first: 10.30.1.0, last: 10.30.250.255}
  public:
    purpose: public
    vlan: 40
    ipv4:
      subnet: 198.51.100.0/24
      gateway: 198.51.100.1
      vm_ranges:
        - {first: 198.51.100.100, last: 198.51.100.250}
    ipv6:
      subnet: 2001:db8:40::/64
      gateway: 2001:db8:40::1
      vm_ranges:
        - {first: "2001:db8:40::1:0", last: "2001:db8:40::1:ffff"}
    service_addresses:
      cloud: 198.51.100.5

install:
  release: almalinux-9
  serial_console: ttyS0,115200n8
  repositories:
    - name: elrepo                 # has DRBD, for the HA pair
      family: el
      url: https://elrepo.org/linux/elrepo/el{major}/{arch}
      gpg_key: https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org

# On EL this needs packages from EPEL: add it under install.repositories first.
# monitoring:
#   enabled: true

opennebula:
  version: "7.4"
  clusters:
    production: {}
  # b2ct adds each hypervisor as a host; these are additional settings.
  hosts:
    node1: {cluster: production}
    node2: {cluster: production}
  datastores:
    # All hosts of their cluster have the SAN, so b2ct derives their drivers and BRIDGE_LIST.
    shared_images: {type: image, ds_mad: fs, clusters: [production]}
    shared_system: {type: system, clusters: [production]}
  security_groups:
    ssh:
      description: ssh from everywhere, everything to everywhere
      rules:
        - {protocol: tcp, direction: inbound, ports: "22"}
        - {protocol: icmp, direction: inbound}
        - {protocol: all, direction: outbound}
  # b2ct adds each network with vm_ranges as a virtual network; these are additional settings.
  virtual_networks:
    private: {clusters: [default, production]}
    public: {clusters: [default, production], security_groups: [ssh]}
  images:
    scratch: {datastore: shared_images, type: datablock, size: 20GiB, format: qcow2, mode: "644"}
    worker:
      datastore: shared_images
      # DIRAC installs the CVMFS client on it. An image from b2ct image build --worker includes it: cloud_image: worker
      path: https://repo.almalinux.org/almalinux/9/cloud/x86_64/images/AlmaLinux-9-GenericCloud-latest.x86_64.qcow2
  acls:
    - {users: "@belle", resources: [NET], which: "%production", rights: [USE]}
  # A SAN implies this for a new cloud. VMs with B2CT_RELAUNCH = "YES" then survive the loss of their host.
  fence_failed_hosts: true

# Belle II's DIRAC starts these VMs when it has jobs. b2ct uses this section to create their
# template, user, group and quota. The user's password is in vault.yml, in
# vault_opennebula_user_passwords.
workers:
  belle:
    organisation: belle
    image: worker
    size: {cpu: 4, memory: 8GiB, disk: 40GiB}
    number: 50
    network: private

# Dump OpenNebula's database every night, and keep the dumps for two weeks.
mariadb:
  backup: {time: "02:30", keep: 14}

# The control nodes are an HA pair: if the active node fails, the standby takes over its services.
ha:
  address: control
  links: [service, public]
  volumes:
    database: {mount: /var/lib/mysql}
    images: {mount: /var/lib/one}

# The public address of the web interface. The directors forward connections to the active control
# node, where FireEdge runs.
lvs:
  directors: [control1, control2]
  services:
    front: {kind: fireedge, address: cloud}

# The cache serves packages to the nodes, and CVMFS to the VMs, which have their own CVMFS
# client.
squid:
  size: 70GiB
  packages: [.almalinux.org, deb.debian.org]

# The hypervisors with AlmaLinux share a GFS2 file system on two LUNs of a Fibre Channel SAN. They
# form a cluster, which fences unreachable members.
cluster:
  name: example
  nodes: [node1, node2]
san:
  transport: fc
  luns:
    disk1: {wwid: "3600508b400105e210000900000490000", paths: 4}
    disk2: {wwid: "3600508b400105e2100009000004a0000", paths: 4}
  filesystem: {name: one, journals: 4}

hardware:
  control:
    nics: [eno1, eno2]
    bonds:
      bond0: {members: [eno1, eno2], mode: active-backup}
    attach:
      service: {device: bond0}
      public: {device: bond0}
    disk:
      rule: {type: ssd, min_size: 400GB, max_size: 500GB}
      size: 480GB
    volumes:
      root: {size: 40GiB, mount: /}
      var: {size: 60GiB, mount: /var}
      swap: {purpose: swap, size: 8GiB}
      database: {purpose: drbd, size: 100GiB}
      images: {purpose: drbd, size: 150GiB}
    # Each node of the HA pair must be able to fence the other one.
    fence:
      - agent: fence_ipmilan
        options: {ip: "bmc-{node}.cloud.example.org", username: b2ct, lanplus: true}
  hypervisor:
    nics: [eno1, ens1f0, ens1f1]
    bonds:
      bond0: {members: [ens1f0, ens1f1], mode: 802.3ad}
    attach:
      service: {device: eno1}
      private: {device: bond0, bridge: br-private}
      public: {device: bond0, bridge: br-public}
    disk:
      rule: {type: nvme, min_size: 900GB}
      size: 960GB
    volumes:
      root: {size: 40GiB, mount: /}
      swap: {purpose: swap, size: 8GiB}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}
    # The BMC passwords are in vault.yml, in vault_fence_passwords.
    fence:
      - agent: fence_ipmilan
        options: {ip: "bmc-{node}.cloud.example.org", username: b2ct, lanplus: true}

nodes:
  control1:
    roles: [control]
    hardware: control
    serial: CZ3001AAAA
    macs: {eno1: "52:54:00:20:00:11", eno2: "52:54:00:20:00:12"}
    addresses:
      service: 10.20.0.11
      public: {ipv4: 198.51.100.11, ipv6: "2001:db8:40::11"}
  control2:
    roles: [control]
    hardware: control
    serial: CZ3001AAAB
    macs: {eno1: "52:54:00:20:00:21", eno2: "52:54:00:20:00:22"}
    addresses:
      service: 10.20.0.12
      public: {ipv4: 198.51.100.12, ipv6: "2001:db8:40::12"}
  node1:
    roles: [hypervisor]
    hardware: hypervisor
    macs: {eno1: "52:54:00:20:01:11"}
    addresses: {service: 10.20.0.21}
  node2:
    roles: [hypervisor]
    hardware: hypervisor
    macs: {eno1: "52:54:00:20:01:21"}
    addresses: {service: 10.20.0.22}
  node3:
    roles: [hypervisor]
    hardware: hypervisor
    release: debian-13
    macs: {eno1: "52:54:00:20:01:31"}
    # These override the volumes of its hardware profile: swap is removed, and scratch is added.
    volumes:
      swap: none
      scratch: {purpose: data, size: 100GiB, mount: /srv/scratch}
    addresses: {service: 10.20.0.23}
  cache1:
    roles: [cache]
    release: debian-12
    macs: {eno1: "52:54:00:20:02:11"}
    attach:
      service: {device: eno1}
    disk:
      serial: S4EVNX0M700123
      size: 240GB
    volumes:
      root: {size: 20GiB, mount: /}
      swap: {purpose: swap, size: 4GiB}
      cache: {purpose: data, size: 100GiB, mount: /var/spool/squid}
    addresses: {service: 10.20.0.31}
