---
# An example of servers in an institute's server room: mirrored system disks, a RAID for data, a proxy,
# a route, datastores on NFS, and a GPU for VMs. Check it with
#   b2ct check inventories/example-institute
# It has no vault.yml; `b2ct new` writes one for your own site.
plugin: b2ct.cloud.site

site:
  name: institute
  domain: cloud.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1mnM5oQ7XkqYbYlZTz9Hk7Vj0x2bq1mY0mWJ3l5m8a ada@example.org
  dns:
    servers: [192.0.2.53]
  time_servers: [ntp1.example.org, ntp2.example.org]
  proxy:
    url: http://squid.example.org:3128
    direct: [.example.org]

networks:
  service:
    purpose: service
    ipv4:
      subnet: 10.20.0.0/24
      gateway: 10.20.0.1
      routes:
        - {to: 10.50.0.0/16, via: 10.20.0.254}     # the NFS server is behind this router
  private:
    purpose: private
    vlan: 30
    ipv4:
      subnet: 10.30.0.0/16
      gateway: 10.30.0.1
      vm_ranges:
        - {first: 10.30.1.0, last: 10.30.250.255}

install:
  release: debian-13
  packages: [tmux, {name: vim-enhanced, family: el}]

nfs:
  datastores: {source: "filer.example.org:/export/one"}

opennebula:
  version: "7.4"
  datastores:
    system: {tm_mad: qcow2}
    default: {tm_mad: qcow2}

hardware:
  small:
    nics: [eno1]
    attach:
      service: {device: eno1}
    disk: {raid: 1, rule: {type: ssd, max_size: 500GB}, count: 2, size: 480GB}
    volumes:
      root: {size: 40GiB, mount: /}
      var: {size: rest, mount: /var}
  gpu:
    nics: [ens1f0, ens1f1]
    bonds:
      bond0: {members: [ens1f0, ens1f1], mode: 802.3ad, options: {min_links: 1}}
    attach:
      service: {device: bond0}
      private: {device: bond0, bridge: br-private}
    disk:
      raid: 1
      members:
        - by_path: pci-0000:00:17.0-ata-1
        - by_path: pci-0000:00:17.0-ata-2
      size: 480GB
    disks:
      data: {raid: 6, rule: {type: hdd, min_size: 8TB}, count: 6, size: 8TB, erase: b2ct}
    volumes:
      root: {size: rest, mount: /}
      swap: {purpose: swap, size: 8GiB}
      data: {disk: data, purpose: data, size: rest, mount: /srv/data, options: [noatime], keep: true}
    serial_console: ttyS1,115200n8
    kernel_arguments: [transparent_hugepage=madvise]
    passthrough: ["10de:20b5"]

nodes:
  control1:
    roles: [control]
    hardware: small
    macs: {eno1: "52:54:00:20:00:11"}
    addresses: {service: 10.20.0.11}
  gpu1:
    roles: [hypervisor]
    hardware: gpu
    macs: {ens1f0: "52:54:00:20:01:11", ens1f1: "52:54:00:20:01:12"}
    addresses: {service: 10.20.0.21}
  gpu2:
    roles: [hypervisor]
    hardware: gpu
    release: almalinux-9
    macs: {ens1f0: "52:54:00:20:01:21", ens1f1: "52:54:00:20:01:22"}
    addresses: {service: 10.20.0.22}
