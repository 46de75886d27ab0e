---
# Two directors, two servers and a client, as virtual machines:
#   b2ct lab up tests/lab/sites/lvs4
plugin: b2ct.cloud.site

site:
  name: lvs4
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
    service_addresses: {web: 10.77.0.6, pair: 10.77.0.7}
  private:
    purpose: private
    ipv4: {subnet: 10.78.0.0/24}

install:
  release: debian-12

lvs:
  directors: [lvs1, lvs2]
  services:
    # Directors and servers are different nodes.
    plain: {kind: http, address: web, port: 8080, servers: [cache]}
    sealed: {kind: https, address: web, port: 8443, servers: [cache]}
    # Directors that answer themselves.
    own: {kind: http, address: pair, port: 8080, servers: [lvs1, lvs2]}

hardware:
  machine:
    nics: [lan0, lan1]
    attach:
      service: {device: lan0}
      private: {device: lan1}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      database: {purpose: drbd, size: 64MiB}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  lvs1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11}
  lvs2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.12}
  real1:
    roles: [cache]
    hardware: machine
    addresses: {service: 10.77.0.21}
  real2:
    roles: [cache]
    hardware: machine
    addresses: {service: 10.77.0.22}
  client:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.31}
