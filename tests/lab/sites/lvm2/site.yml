---
# Two hypervisors with a volume group for OpenNebula's LVM drivers; benchmarks/lvm.py uses it.
plugin: b2ct.cloud.site

site:
  name: lvm2
  domain: lab.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  # QEMU's own name server and clock: the way out of a lab.
  dns: {servers: [10.0.2.3]}
  time_servers: [10.0.2.2]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.77.0.0/24, gateway: 10.77.0.1}

install:
  release: debian-12

san:
  transport: attached
  luns:
    lun0: {wwid: "350000b2c70000001", paths: 1}
  driver: lvm
  volume_group: vg-one-100

opennebula:
  version: "7.4"
  datastores:
    san_images: {ds_mad: lvm}
    san_system: {type: system, tm_mad: lvm}

hardware:
  machine:
    fence:
      - agent: fence_b2ctlab
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control, hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.21}
