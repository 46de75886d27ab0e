---
# All optional features; tests/contract/test_all_features.py lists the exceptions.
# The container "organisation" (10.89.0.6, iam.scenario.example.org) plays the outside parties.
site:
  accepted_risks: [batch_homes_on_system_disk, public_appliances]
  trust: [$organisation_certificate]
nodes:
  control1: {roles: [control, cache]}
hardware:
  server:
    fence: [{agent: fence_test, options: {ip: 10.89.0.6, plug: "{node}"}}]
cluster: {name: torino, arbitrator: control1, token: 30000}

opennebula:
  isolate_vms: true
  fence_failed_hosts: true
  clusters:
    spare: {}
  hosts:
    node2: {attributes: {RACK: second}}
  security_groups:
    web: {rules: [{protocol: tcp, direction: inbound, ports: "443"}]}
  acls:
    - {users: "@physics", resources: [SECGROUP], rights: [USE]}
  hooks:
    audit: {type: api, call: one.secgroup.allocate, command: /bin/true}
  virtual_networks:
    service: {}
    batch: {network: service, ranges: [{type: IP4, ip: 10.89.0.150, size: 4}]}
  datastores:
    backups: {ds_mad: rsync, attributes: {RSYNC_HOST: node2, RSYNC_USER: oneadmin}}
  backup_jobs:
    nightly: {datastore: backups}
  publishers:
    torino: {address: "http://10.89.0.6/images", key: $minisign_key}
  users:
    emmy: {subject: /O=Lab/CN=Emmy}

identity:
  ldap:
    servers: ["ldaps://iam.scenario.example.org"]
    base: dc=example,dc=org
    bind_dn: cn=cloud,dc=example,dc=org
    groups:
      cn=belle,dc=example,dc=org: physics
  x509:
    lab: {certificate: $users_ca, revocation_list: "http://10.89.0.6/users.crl"}
ban_list: {url: "https://iam.scenario.example.org/bans.txt"}
ec2: {users: [anna]}
rocci: {enabled: true}
machine_secrets:
  se01: {owner: anna, files: {hostkey.pem: vault_se01_hostkey}}
jail:
  networks: [machines]
  mirrors: ["https://packages.scenario.example.org"]
  check: test -e "/run/scanned-$MACHINE_ID"
marketplace: {groups: [physics], size: 100MiB, keep_free: 1GiB}

workers:
  jobs:
    organisation: belle
    repositories: []
    image: blank
    size: {cpu: 1, memory: 768MiB, disk: 1GiB}
    attributes: {CPU: 0.1, CPU_MODEL: {MODEL: qemu64}}
    number: 1
    network: batch
    own_network: true
    started_by: slurm
    opportunistic: true
  tenant:
    organisation: tenants
    repositories: []
    image: blank
    size: {cpu: 1, memory: 768MiB, disk: 1GiB}
    attributes: {CPU: 0.1, CPU_MODEL: {MODEL: qemu64}}
    number: 1
    network: machines
    started_by: ec2
batch:
  shares: {belle: 3, theory: 1}
  users: [{name: phys, group: theory, ssh_keys: [$ssh_key]}]
  # The workers never boot, and Slurm must keep waiting for them.
  settings: {ResumeTimeout: 7200, MessageTimeout: 60}
grid:
  name: ce.scenario.example.org
  banned: [mallory]
  accounts:
    - {name: belle, issuer: "https://iam.scenario.example.org/belle", group: /belle/pilots, partition: jobs, share: belle}
# The site is its own remote cloud, as an ordinary user behind the API filter.
clouds:
  rented:
    kind: opennebula
    endpoint: https://10.89.0.11/RPC2
    user: tenant
    type: tenant
    image: blank
    overflow_of: jobs
    number: 1
    hours_per_month: 100
    operator_can_read_all_jobs_and_homes: true
vpn:
  endpoint: 10.89.0.11
  sites:
    padova:
      endpoint: 10.89.0.6
      public_key: $partner_key
      subnets: [10.214.0.0/22]
      allow: [{to: 10.213.0.0/22, ports: [22]}]

# By default, b2ct verify would ask the public servers of CVMFS and Belle II through the cache.
squid: {size: 1GiB, memory: 64MiB, destinations: [iam.scenario.example.org], tunnels: true}
cvmfs:
  repositories: []
  stratum_ones: [iam.scenario.example.org]
  domains:
    cern.ch: {servers: ["http://iam.scenario.example.org/cvmfs/@fqrn@"]}
    opensciencegrid.org: {servers: ["http://iam.scenario.example.org/cvmfs/@fqrn@"]}
belle2: {conditions_servers: [iam.scenario.example.org]}

usage:
  purge_after_days: 180
  apel:
    site: EXAMPLE-TORINO
    server: iam.scenario.example.org
    since: 2020-01
    organisations: {belle: belle, physics: physics}
    certificate: /etc/ssl/sender.pem
    key: /etc/ssl/sender.pem
  prices:
    currency: EUR
    since:
      2020-01: {core_hour: 100, memory_gib_hour: 10}
idle:
  action: tell
  mail: {server: "10.89.0.6:25", tls: false, domain: scenario.example.org}
  wake: {window: "22:00-05:00"}
monitoring:
  enabled: true
  nagios: [10.89.0.6]
  mail: {server: "10.89.0.6:25", tls: false, to: [ada@scenario.example.org]}
backup: {repository: $backups}
