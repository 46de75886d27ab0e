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
  time_servers: [10.89.0.5]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.89.0.0/24, gateway: 10.89.0.1}

install:
  release: debian-13

opennebula:
  version: "7.4"

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}

nodes:
  control1:
    roles: [control, hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.21}
