---
# One server with all roles that need no second one. It is its own filer, Ceph and stratum-1 server: see servers.sh.
plugin: b2ct.cloud.site

site:
  name: single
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
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/24
      gateway: 10.213.0.1
      vm_ranges: [{first: 10.213.0.10, last: 10.213.0.250}]

install:
  release: almalinux-9

opennebula:
  version: "7.4"
  datastores:
    on_nfs: {type: system, tm_mad: qcow2}
    in_ceph: {ds_mad: ceph}

nfs:
  datastore: {source: "10.77.0.11:/", mount: /var/lib/one/datastores/100, options: [vers=4.2]}

ceph:
  monitors: [10.77.0.11]
  fsid: 3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001

identity:
  x509:
    # The authority of the scenario opennebula_cloud.
    lab:
      revocation_list: https://host.lab.example.org/users.crl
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

usage: {}
idle: {}

rocci:
  enabled: true

cvmfs:
  clients: [hypervisor]
  quota: 1GiB
  package_repository: https://host.lab.example.org/cvmfs
  repositories: [belle.own.example.org]

squid:
  memory: 64MiB
  size: 1GiB
  destinations: [server.lab.example.org]

monitoring:
  enabled: true
  nagios: [10.77.0.11]
  webhook: http://10.77.0.11:8000/

hardware:
  machine:
    nics: [lan0]
    attach:
      service: {device: lan0}
    disk: {rule: {type: any}}
    volumes:
      root: {size: 20GiB, mount: /}

nodes:
  server:
    roles: [control, hypervisor, cache]
    hardware: machine
    addresses: {service: 10.77.0.11}
