---
# A front-end and a hypervisor whose datastores are on NFS. The test makes control1 the server, too.
plugin: b2ct.cloud.site

site:
  name: nfs2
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

install:
  release: debian-12

nfs:
  datastores: {source: "10.77.0.11:/", options: [vers=4.2]}

opennebula:
  datastores:
    system: {tm_mad: qcow2}
    default: {tm_mad: qcow2}

hardware:
  machine:
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.77.0.21}
