---
# Two hypervisors that fence each other through a shared disk, as virtual machines:
#   b2ct lab up tests/lab/sites/sbd2
plugin: b2ct.cloud.site

site:
  name: sbd2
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
  private:
    purpose: private
    ipv4: {subnet: 10.78.0.0/24}

install:
  release: debian-12

cluster:
  name: sbd2
  links: [service, private]
  sbd:
    disks:
      sbd1: {wwid: "350000b2c70000001", paths: 1}
    # Emulated on a busy host: a VM may stall for longer than any real server.
    watchdog_timeout: 40
    msgwait: 80
    fence_timeout: 300

hardware:
  machine:
    fence:
      - agent: fence_sbd
    nics: [lan0, lan1]
    attach:
      service: {device: lan0}
      private: {device: lan1}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11, private: 10.78.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.21, private: 10.78.0.21}
  node2:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.22, private: 10.78.0.22}
