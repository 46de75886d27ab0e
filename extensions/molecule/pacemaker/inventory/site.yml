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
    service_addresses: {control: 10.89.0.5}

install:
  release: debian-13

ha:
  engine: pacemaker
  address: control
  volumes:
    database: {mount: /var/lib/mysql}
  services: []

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      database: {purpose: drbd, size: 1GiB}
    fence: [{agent: fence_test}]

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.89.0.11}
  control2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.89.0.12}
