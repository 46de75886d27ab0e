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
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/22
      gateway: 10.213.0.1
      vm_ranges: [{first: 10.213.0.10, last: 10.213.3.254}]

install:
  release: debian-12

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

vpn:
  endpoint: 10.89.0.11
  sites:
    padova:
      endpoint: 10.89.0.5
      public_key: 3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=
      subnets: [10.214.0.0/22]

nodes:
  control1:
    roles: [control, hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.11}
