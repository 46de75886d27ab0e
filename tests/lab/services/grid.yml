---
# What grid.py adds to the site. The lab's guests have Debian 12, so the CE gets a third control node.
site:
  accepted_risks: [batch_homes_on_system_disk, public_appliances]
ha:
  nodes: [control1, control2]
nodes:
  control3:
    roles: [control]
    hardware: hypervisor
    release: debian-13
    addresses: {service: 10.20.0.13}
networks:
  service:
    ipv4: {vm_ranges: [10.20.0.100-10.20.0.109]}
hardware:
  hypervisor:
    attach:
      service: {bridge: br-service}
opennebula:
  images:
    worker: {path: /var/tmp/worker.qcow2}
workers:
  jobs:
    organisation: belle
    image: worker
    size: {cpu: 1, memory: 512MiB, disk: 1GiB}
    number: 2
    started_by: slurm
    network: service
    own_network: true
batch:
  node: control3
  # In a container, slurmd can neither limit jobs nor find all their processes.
  settings: {ProctrackType: proctrack/linuxproc, TaskPlugin: task/none}
grid:
  name: ce.scenario.example.org
  accounts:
    - {name: belle, issuer: "https://iam.scenario.example.org/belle", group: /belle/pilots, partition: jobs}
