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
  release: debian-13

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
  jobs: &jobs
    organisation: belle
    image: worker
    size: {cpu: 1, memory: 512MiB, disk: 1GiB}
    number: 1
    started_by: slurm
    network: service
    own_network: true
  theory: *jobs

batch:
  shares: {belle: 3, theory: 1}
  users:
    - name: phys
      group: belle
      ssh_keys:
        - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM9gA26Vp2BLOiiblXk/jrQLTJLTeWxg9tGHob7gIvXA test
  # Short times for the test. In a container slurmd can neither limit jobs nor find all their processes.
  settings:
    SchedulerParameters: batch_sched_delay=0
    SuspendTimeout: 5
    ProctrackType: proctrack/linuxproc
    TaskPlugin: task/none

grid:
  name: ce.scenario.example.org
  accounts:
    - {name: belle, issuer: "https://iam.scenario.example.org/belle", group: /belle/pilots, partition: jobs, share: belle}
    - {name: theory, issuer: "https://iam.scenario.example.org/belle", scope: theory.run, partition: theory, share: theory}
  banned: [mallory]

ban_list: {url: "https://iam.scenario.example.org/bans.txt"}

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
