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
    ipv4:
      subnet: 10.89.0.0/24
      gateway: 10.89.0.1
      vm_ranges: [{first: 10.89.0.100, last: 10.89.0.119}]

install:
  release: debian-12

opennebula:
  database: sqlite
  # The size of its disks is unknown, so b2ct check does not ask for hypervisors.
  datastores:
    machines: {type: system, tm_mad: dummy}
  virtual_networks:
    service: {bridge: br0}
  images:
    worker: {path: /var/tmp/worker.qcow2}

workers:
  belle:
    organisation: belle
    image: worker
    size: {cpu: 1, memory: 512MiB, disk: 1GiB}
    number: 3
    started_by: slurm
    network: service
    own_network: true

batch:
  shares: {belle: 3, theory: 1}
  users:
    - name: phys
      group: belle
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  # Short times for the test. In a container slurmd can neither limit jobs nor find all their processes.
  settings:
    ResumeTimeout: 180
    SuspendTime: 15
    SuspendTimeout: 5
    ProctrackType: proctrack/linuxproc
    TaskPlugin: task/none

# A cloud that is down: all jobs run at home.
vpn: {endpoint: 10.89.0.11}
clouds:
  padova:
    kind: opennebula
    endpoint: https://127.0.0.1:9/RPC2
    user: scenario
    type: worker
    overflow_of: belle
    number: 2
    hours_per_month: 10
    operator_can_read_all_jobs_and_homes: true

hardware:
  machine:
    nics: [eth0]
    attach:
      service: {device: eth0}
    disk: {rule: {type: ssd, min_size: 50GB, max_size: 200GB}}
    volumes:
      root: {size: 20GiB, mount: /}
      homes: {purpose: data, size: 20GiB, mount: /srv/batch}
      images: {purpose: datastore, size: rest, mount: /var/lib/one}

nodes:
  control1:
    roles: [control]
    hardware: machine
    addresses: {service: 10.89.0.11}
