---
plugin: b2ct.cloud.site

site:
  name: scenario
  domain: scenario.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  dns:
    servers: [10.89.0.1]
  time_servers: [10.89.0.1]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.89.0.0/24, gateway: 10.89.0.1}

install:
  release: debian-12

ceph:
  monitors: [10.89.0.31]
  fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001

opennebula:
  datastores:
    default: {ds_mad: ceph}
    system: {tm_mad: ceph}

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.89.0.31}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.21}
