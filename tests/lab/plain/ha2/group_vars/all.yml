---
fence_nodes:
  control1: [{agent: fence_b2ctlab, level: 1, options: {plug: control1}}]
  control2: [{agent: fence_b2ctlab, level: 1, options: {plug: control2}}]
drbd_engine: heartbeat
drbd_nodes:
  - {name: control1, host: control1, address: 10.78.0.11}
  - {name: control2, host: control2, address: 10.78.0.12}
drbd_resources:
  - {name: database, minor: 0, port: 7788, disk: /dev/b2ct/database, mount: /srv/pair, filesystem: ext4}
pair_heartbeat_nodes:
  - {name: control1, host: control1}
  - {name: control2, host: control2}
pair_heartbeat_address: 10.77.0.5/24
pair_heartbeat_volumes:
  - {resource: database, device: /dev/drbd0, mount: /srv/pair, filesystem: ext4}
pair_heartbeat_units: [answer.service]
pair_heartbeat_links:
  - {interface: lan1, peer: "10.78.0.{{ peer_number }}"}
  - {interface: lan0, peer: "10.77.0.{{ peer_number }}"}
