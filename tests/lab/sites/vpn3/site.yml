---
# A failover pair that is the gateway of virtual machines, for tests/lab/test_tunnels.py.
plugin: b2ct.cloud.site

site:
  name: vpn3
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
    service_addresses: {control: 10.77.0.5}
  private:
    purpose: private
    ipv4: {subnet: 10.78.0.0/24}
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/22
      gateway: 10.213.0.1
      vm_ranges: [{first: 10.213.0.10, last: 10.213.3.254}]

install:
  release: debian-12

ha:
  address: control
  links: [private, service]
  volumes:
    database: {mount: /var/lib/mysql}
    images: {mount: /var/lib/one/datastores}

opennebula:
  version: "7.4"

hardware:
  machine:
    fence: [{agent: fence_b2ctlab}]
    nics: [lan0, lan1]
    attach:
      service: {device: lan0}
      private: {device: lan1}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      database: {purpose: drbd, size: 256MiB}
      images: {purpose: drbd, size: 256MiB}
  plain:
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: rest, mount: /}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11, private: 10.78.0.11}
  control2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.12, private: 10.78.0.12}
  # It gets no role: it is the other site, and a remote worker.
  far:
    roles: [cache]
    hardware: plain
    addresses: {service: 10.77.0.31}
