---
# What the scenario adds to the site of `b2ct new`, and keeps when it removes features.yml.
networks:
  service:
    ipv4: {vm_ranges: [10.89.0.200-10.89.0.209]}
hardware:
  server:
    attach:
      service: {bridge: br-service}
opennebula:
  # Without their drivers, oned does not contact the public marketplaces.
  settings: {MARKET_MAD: {ARGUMENTS: -t 15 -m http}}
  images:
    debian-13: {mode: "644"}
    blank: {path: "http://10.89.0.6/blank.qcow2", mode: "644"}  # an empty disk, for VMs that need no guest
  templates:
    debian-13:
      mode: "644"
      attributes: {CPU: 0.1, MEMORY: 256, DISK: [{IMAGE: debian-13}]}
  groups:
    physics: {}
  users:
    anna: {groups: [physics, users], attributes: {SSH_PUBLIC_KEY: $ssh_key}}
    eve: {}
