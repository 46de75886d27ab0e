---
# Two control nodes whose pair moves the real OpenNebula. tests/lab/test_ha_opennebula.py adds the repositories of
# packages and of backups, and starts the VMs: those of `b2ct lab up` have Debian 12.
plugin: b2ct.cloud.site

site:
  name: ha2one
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

install:
  release: debian-13

ha:
  address: control
  links: [private, service]
  # Emulated on a busy host, a node that starts OpenNebula can miss many heartbeats.
  deadtime: 60
  volumes:
    database: {mount: /var/lib/mysql}
    images: {mount: /var/lib/one}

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
      database: {purpose: drbd, size: 768MiB}
      images: {purpose: drbd, size: 512MiB}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11, private: 10.78.0.11}
  control2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.12, private: 10.78.0.12}
