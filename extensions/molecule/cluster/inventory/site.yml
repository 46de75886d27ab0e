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

install:
  release: debian-12

cluster:
  name: scenario

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
    # Two power supplies behind a BMC that is tried first.
    fence:
      - agent: fence_test
        options: {ip: board.example.org, username: b2ct}
      - agent: fence_test
        options: {ip: pdu1.example.org, port: "outlet-{node}"}
      - agent: fence_test
        options: {ip: pdu2.example.org, port: "outlet-{node}"}
        with_previous: true
nodes:
  node1:
    roles: [control, hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.21}
  node2:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.22}
  node3:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.23}
