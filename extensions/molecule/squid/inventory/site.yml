---
# 10.189.0.0/24 is the site; 192.0.2.66 is a stranger on the same wire (see prepare.yml).
# Podman gives 10.89.0.0/24, the other scenarios' subnet, to a user's first network.
plugin: b2ct.cloud.site

site:
  name: scenario
  domain: scenario.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  dns:
    servers: [10.189.0.1]
  time_servers: [10.189.0.1]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.189.0.0/24, gateway: 10.189.0.1}

install:
  release: almalinux-9

squid:
  size: 2GiB
  memory: 64MiB
  packages: [packages.example.org]
  images: [images.example.org]
  tunnels: true

cvmfs:
  repositories: []
  stratum_ones: [stratum-one.example.org, .openhtc.example.org]

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
  cache:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      cache: {purpose: data, size: 20GiB, mount: /var/spool/squid}

nodes:
  control1:
    roles: [control]
    hardware: machine
    release: debian-13
    addresses: {service: 10.189.0.11}
  control2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.189.0.12}
  # A hypervisor asks; it also plays the distant server.
  node1:
    roles: [hypervisor]
    hardware: machine
    release: debian-13
    addresses: {service: 10.189.0.21}
  cache1:
    roles: [cache]
    hardware: cache
    release: debian-13
    addresses: {service: 10.189.0.31}
  cache2:
    roles: [cache]
    hardware: cache
    addresses: {service: 10.189.0.32}
