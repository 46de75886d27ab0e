---
# A failover pair with its database, whose nodes are directors of LVS, too.
plugin: b2ct.cloud.site

site:
  name: pair
  domain: lab.example.org
  admins:
    - name: ada
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  # The guests' own name server knows no name.
  dns: {servers: [10.77.0.11]}
  time_servers: [10.77.0.1]

networks:
  service:
    purpose: service
    ipv4: {subnet: 10.77.0.0/24, gateway: 10.77.0.1}
    service_addresses: {control: 10.77.0.5, own: 10.77.0.6}
  private:
    purpose: private
    ipv4: {subnet: 10.78.0.0/24}

install:
  release: almalinux-9

ha:
  address: control
  links: [private, service]
  # Emulated on a busy host, a node can miss many heartbeats.
  deadtime: 120
  volumes:
    database: {mount: /var/lib/mysql}
  services: [mariadb]

lvs:
  directors: [control1, control2]
  services:
    # The policy lets keepalived ask web servers, but not this port.
    own: {kind: tcp, address: own, port: 22, servers: [control1, control2]}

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
      database: {purpose: drbd, size: 512MiB}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.11, private: 10.78.0.11}
  control2:
    roles: [control]
    hardware: machine
    addresses: {service: 10.77.0.12, private: 10.78.0.12}
