---
# Every variable is described in meta/argument_specs.yml.
ec2_users: []
ec2_secrets: {}
ec2_passwords: {}
ec2_owners: [oneadmin]
ec2_objects: {}
ec2_endpoint: http://127.0.0.1:2633/RPC2
ec2_secure_logging: true
