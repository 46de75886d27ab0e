---
# One server with all roles that need no second one.
plugin: b2ct.cloud.site

site:
  name: single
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

install:
  release: almalinux-9

opennebula:
  version: "7.4"

squid:
  memory: 64MiB
  size: 1GiB

monitoring:
  enabled: true
  nagios: [10.77.0.11]

hardware:
  machine:
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}

nodes:
  server:
    roles: [control, hypervisor, cache]
    hardware: machine
    addresses: {service: 10.77.0.11}
