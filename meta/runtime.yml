---
requires_ansible: ">=2.16.0"
action_groups:
  # The modules with the options endpoint, auth_file, ca_file and timeout.
  opennebula:
    - opennebula_acl
    - opennebula_backup_job
    - opennebula_cluster
    - opennebula_datastore
    - opennebula_default_quota
    - opennebula_group
    - opennebula_hook
    - opennebula_host
    - opennebula_image
    - opennebula_network
    - opennebula_quota
    - opennebula_record
    - opennebula_security_group
    - opennebula_template
    - opennebula_user
