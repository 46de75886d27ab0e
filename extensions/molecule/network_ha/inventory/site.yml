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
  private:
    purpose: private
    mtu: 1400
    ipv4: {subnet: 10.30.0.0/24}
    ipv6: {subnet: 2001:db8:30::/64}

install:
  release: almalinux-9

hardware:
  machine:
    nics: [eth0, eth1]
    attach:
      service: {device: eth0}
      private: {device: eth1, bridge: br-private}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control]
    hardware: machine
    release: debian-12
    addresses:
      service: 10.89.0.11
      private: {ipv4: 10.30.0.11, ipv6: "2001:db8:30::11"}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses:
      service: 10.89.0.21
      private: {ipv4: 10.30.0.21, ipv6: "2001:db8:30::21"}
  node2:
    roles: [hypervisor]
    hardware: machine
    release: debian-13
    addresses:
      service: 10.89.0.12
      private: {ipv4: 10.30.0.12, ipv6: "2001:db8:30::12"}
