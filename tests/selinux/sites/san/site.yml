---
# Two hypervisors with GFS2 on iSCSI, fenced by SBD, and a cluster of Galera. control1 is the array, too: see servers.sh.
plugin: b2ct.cloud.site

site:
  name: san
  domain: lab.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  # The guests' own name server knows no name.
  dns: {servers: [10.77.0.11]}
  time_servers: [10.77.0.1]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.77.0.0/24, gateway: 10.77.0.1}
  private:
    purpose: private
    ipv4: {subnet: 10.78.0.0/24}

install:
  release: almalinux-9

mariadb:
  mode: galera
  nodes: [control1, node1]
  arbitrator: node2

cluster:
  name: san
  links: [service, private]
  # Emulated on a busy host, a node can stand still for long.
  token: 20000
  sbd:
    disks:
      sbd1: {wwid: "360000000000000000e00000000010002", paths: 2}
    watchdog_timeout: 60
    msgwait: 120
    fence_timeout: 300

san:
  transport: iscsi
  iscsi:
    portals: [10.77.0.11, 10.78.0.11]
    targets: ["iqn.2016-01.org.example.lab:array"]
    initiator: "iqn.2016-01.org.example.lab:{node}"
    chap_user: b2ct
  luns:
    lun1: {wwid: "360000000000000000e00000000010001", paths: 2}
  filesystem: {name: one, journals: 2, journal_size: 32MiB, size: 1GiB}

opennebula:
  datastores:
    system: {tm_mad: qcow2}
    default: {tm_mad: qcow2}

hardware:
  machine:
    fence: [{agent: fence_sbd}]
    nics: [lan0, lan1]
    attach:
      service: {device: lan0}
      private: {device: lan1}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11, private: 10.78.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.21, private: 10.78.0.21}
  node2:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.22, private: 10.78.0.22}
