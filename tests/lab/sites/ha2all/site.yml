---
# An HA pair with the services that follow OpenNebula, for tests/lab/test_ha_services.py. node1 is a container.
plugin: b2ct.cloud.site

site:
  name: ha2all
  domain: lab.example.org
  accepted_risks: [public_appliances]
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  dns: {servers: [10.20.0.1]}
  time_servers: [10.20.0.1]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.20.0.0/24, gateway: 10.20.0.1}
    service_addresses: {control: 10.20.0.5}
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/22
      gateway: 10.213.0.1
      vm_ranges: [10.213.0.10-10.213.0.99]

install:
  release: debian-12

ha:
  address: control
  services: [opennebula]
  # An emulated node on a busy host can miss many heartbeats.
  deadtime: 45
  volumes:
    images: {mount: /var/lib/one}

opennebula:
  version: "7.4"
  database: sqlite
  users:
    grace: {}

vpn:
  endpoint: 10.20.0.5
  sites:
    padova:
      endpoint: 10.20.0.31
      public_key: 3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08=
      subnets: [10.214.0.0/22]
      gateway: 10.214.0.1
      allow: [{to: 10.213.0.0/22, ports: [22]}]

ec2:
  users: [grace]

machine_secrets:
  se01:
    owner: grace
    files: {hostkey.pem: vault_se01_hostkey}

jail:
  networks: [machines]
  mirrors: []
  # It needs no sign of life, so it would release a VM that the front-end cannot reach yet.
  check: |
    if socat -u /dev/null "TCP:$ADDRESS:23,connect-timeout=120"; then
      echo "port 23 is open, says $(uname -n)"
      exit 1
    fi

marketplace:
  groups: [users]
  size: 64MiB
  keep_free: 16MiB

usage:
  prices:
    currency: EUR
    since:
      2020-01: {core_hour: 100, memory_gib_hour: 0}

hardware:
  control:
    fence: [{agent: fence_b2ctlab}]
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: drbd, size: 256MiB}
  hypervisor:
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: rest, mount: /}

nodes:
  control1:
    roles: [control]
    hardware: control
    addresses: {service: 10.20.0.11}
  control2:
    roles: [control]
    hardware: control
    addresses: {service: 10.20.0.12}
  node1:
    roles: [hypervisor]
    hardware: hypervisor
    addresses: {service: 10.20.0.21}
