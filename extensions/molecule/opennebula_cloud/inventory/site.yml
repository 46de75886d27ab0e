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

opennebula:
  version: "7.4"
  database: sqlite
  repository: https://packages.scenario.example.org/repo
  gpg_key: https://packages.scenario.example.org/repo/repo2.key
  names: [cloud.scenario.example.org]
  clusters:
    trial: {}
  # node1 has dummy drivers, for many VMs. On node2 QEMU emulates a processor: KVM is not
  # in every container.
  hosts:
    node1: {drivers: dummy, cluster: trial}
    node2: {drivers: qemu}
  datastores:
    disks: {type: image, ds_mad: dummy, tm_mad: dummy, clusters: [trial]}
    machines: {type: system, tm_mad: dummy, clusters: [trial]}
  security_groups:
    ssh:
      rules:
        - {protocol: tcp, direction: inbound, ports: "22"}
        - {protocol: all, direction: outbound}
  virtual_networks:
    lan:
      vn_mad: dummy
      bridge: br0
      clusters: [trial]
      security_groups: [ssh]
      ranges: [{type: IP4, ip: 10.90.0.10, size: 10}]
    bridged:
      bridge: br-vms
      clusters: [default]
      security_groups: [ssh]
      ranges: [{type: IP4, ip: 10.89.0.100, size: 10}]
      attributes: {NETWORK_MASK: 255.255.255.0, GATEWAY: 10.89.0.1}
  images:
    scratch: {datastore: disks, type: datablock, size: 100MiB}
    system: {datastore: disks, path: /var/tmp/small.qcow2}
    small: {path: /var/tmp/small.qcow2}
  templates:
    machine:
      attributes:
        CPU: 0.5
        MEMORY: 128
        DISK: [{IMAGE: scratch}]
        NIC: [{NETWORK: lan}]
        CONTEXT: {NETWORK: true}
  groups:
    belle:
      quota:
        vm: {VMS: 10}
  acls:
    - {users: "@belle", resources: [NET], which: "#lan", rights: [USE]}
  hooks:
    host_error:
      resource: HOST
      state: ERROR
      command: ft/host_error.rb
      arguments: $TEMPLATE -m -p 5
      arguments_stdin: true

# institute.yml starts both servers. The key of this authority was thrown away.
identity:
  ldap:
    servers: ["ldaps://10.89.0.11"]
    base: dc=example,dc=org
    bind_dn: cn=cloud,dc=example,dc=org
    groups:
      cn=belle,dc=example,dc=org: belle
  x509:
    lab:
      revocation_list: http://127.0.0.1:8389/users.crl
      max_age_days: 36500
      certificate: |
        -----BEGIN CERTIFICATE-----
        MIIC9DCCAdygAwIBAgIBATANBgkqhkiG9w0BAQsFADAyMQwwCgYDVQQKDANMYWIx
        IjAgBgNVBAMMGUF1dGhvcml0eSBvZiB0aGUgc2NlbmFyaW8wIBcNMjUxMTIyMDQz
        MzA0WhgPMjEwOTAyMTUwNDMzMDRaMDIxDDAKBgNVBAoMA0xhYjEiMCAGA1UEAwwZ
        QXV0aG9yaXR5IG9mIHRoZSBzY2VuYXJpbzCCASIwDQYJKoZIhvcNAQEBBQADggEP
        ADCCAQoCggEBAMXuRTn9EMtthx1NwOC25OdxGrxjqNjnE8/TqrWbL25otR1JKN5n
        h73sUnuPTMTtpMRTqeGyLak24iG/uDEvaqbKQFrgXYu885VA5+LcI8TS+r9dCqIC
        pLigl+KZJmCAShrCf83jECBit9qm3vqJk198hnyM8GM++LtwcGbLI2hus1Fa6f6L
        27uKOC8VU+7SYrBYkBIF7bChgBqM8CkfwRGJxF4KapeRwWG8ut2I4PSk8MAm2z7c
        Kimuy8oewanej47NFmb+ucP+CEBMaO4b+DyUJeU3AFzrds3/s6QFYIbdCwXZaE/Y
        kBW8k/VTwjCLLGkXaPlkE7lwsH4YUrH7e50CAwEAAaMTMBEwDwYDVR0TAQH/BAUw
        AwEB/zANBgkqhkiG9w0BAQsFAAOCAQEABdgc7zyfFPRxymBdwuW/mXPzj94xd0LZ
        jPibLhWppKtLIZkfv2P7gbKe4LH8IZAS/utYD3Zt4aUS2UwTM7pUThQ/4Mc1DBV9
        cD6Pwlbo9/LaGuMkVk7G6tSrDVMzoF1a/KWwu9egZpwoJn5E2e/jNG5b8eRTdC3C
        n++w5hY6AFlLBM+RBJNOj/Uc0vdwoPrUejmDCykpYl5NS5kjp/vlX7xwxVgvERWS
        h2mXRjMae7eV9Vbtu9474MwziW8Na+WNfbxbAwg0Wu0jYb1S7pf1jXIz/4pGKbIY
        r4PM6jONvFzyj8UjSI2qLCClh4m1YyWamk7XPkCaqG+K3j6sEckheQ==
        -----END CERTIFICATE-----

workers:
  belle:
    organisation: belle
    image: system
    size: {cpu: 1, memory: 128MiB, disk: 1GiB}
    number: 5
    network: lan
    opportunistic: true
  small:
    organisation: belle
    image: small
    size: {cpu: 1, memory: 192MiB, disk: 2GiB}
    number: 2
    network: bridged

usage: {}
idle: {}

# The workers fetch from node1.
squid:
  packages: [node1.scenario.example.org]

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
    roles: [control, cache]
    hardware: machine
    addresses: {service: 10.89.0.11}
  node1:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.21}
  node2:
    roles: [hypervisor]
    hardware: machine
    addresses: {service: 10.89.0.22}
