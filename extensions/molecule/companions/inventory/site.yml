---
plugin: b2ct.cloud.site

site:
  name: scenario
  domain: scenario.example.org
  accepted_risks: [public_appliances]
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

opennebula:
  version: "7.4"
  database: sqlite
  repository: https://packages.scenario.example.org/repo
  gpg_key: https://packages.scenario.example.org/repo/repo2.key
  names: [cloud.scenario.example.org]
  users:
    ada: {}
  virtual_networks:
    lan: {bridge: br-lan, ranges: [{type: IP4, ip: 10.90.0.2, size: 9}]}

ec2: {users: [ada]}
machine_secrets:
  se01: {owner: ada, files: {key.pem: vault_se01_key}}
jail: {networks: [lan], check: "false", scanners: [10.90.0.1]}
ban_list: {url: "https://packages.scenario.example.org/repo/bans.txt"}
marketplace: {groups: [users]}

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control, hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.11}
