---
# Every variable is described in meta/argument_specs.yml.
san_members: []
san_frontends: []
san_transport: attached
san_luns: {}
san_named_luns: {}
san_multipath: {}
san_portals: []
san_targets: []
san_initiator: ""
san_chap_user: ""
san_chap_password: ""
san_driver: gfs2
san_cluster: ""
san_volume_group: vg-san
san_erase: {}
san_filesystem: one
san_size: 0
san_journals: 2
san_journal_size: 134217728
san_mount: /var/lib/one/datastores
san_owner: "9869"
san_recovery_time: 0
san_start_timeout: 900
san_secure_logging: true
