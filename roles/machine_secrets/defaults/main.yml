---
# Every variable is described in meta/argument_specs.yml.
machine_secrets_grants: {}
machine_secrets_hypervisor: false
machine_secrets_secure_logging: true
