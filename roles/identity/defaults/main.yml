---
# Every variable is described in meta/argument_specs.yml.
identity_ldap: {}
identity_ldap_password: ""
identity_authorities: {}
identity_subjects: {}
identity_secure_logging: true
