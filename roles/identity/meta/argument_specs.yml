---
argument_specs:
  main:
    short_description: LDAP and X.509 authentication for OpenNebula
    description:
      - Configures OpenNebula's LDAP driver to verify the server, and to admit only members of mapped groups.
      - Installs the C(b2ct_ldap) driver in front of it. Both reject names that could give a person a second account.
      - Installs the C(b2ct_x509) driver, which validates user certificates with OpenSSL, and fetches CRLs hourly.
      - >-
        Runs on all front-ends together, after the C(opennebula_objects) role. The C(opennebula_frontend) role enables
        the drivers in C(oned.conf).
    examples: |
      # Run the role opennebula_frontend first, with this in opennebula_frontend_settings:
      # {DEFAULT_AUTH: b2ct_ldap, AUTH_MAD: {AUTHN: "ssh,x509,ldap,b2ct_ldap"}}
      - name: Set up LDAP authentication
        hosts: control
        become: true
        vars:
          identity_ldap:
            servers:
              - {host: ldap.example.org, port: 636, method: simple_tls}
            base: dc=example,dc=org
            bind_dn: cn=cloud,dc=example,dc=org
            login_attribute: uid
            membership: member
            groups:
              - {dn: "cn=cloud-users,dc=example,dc=org", name: users}
          identity_ldap_password: "{{ vault_ldap_password }}"
        roles:
          - b2ct.cloud.identity
    options:
      identity_ldap:
        type: dict
        description: >-
          LDAP settings, as under C(identity.ldap) in site.yml. Each server has host, port and method (C(simple_tls) or
          C(start_tls)). The groups are a list, each with dn and name.
      identity_ldap_password:
        type: str
        description: Password of the LDAP search account.
      identity_authorities:
        type: dict
        description: CAs that sign user certificates, by name; each with certificate, revocation_list and max_age_days.
      identity_subjects:
        type: dict
        description: Certificate subject DN by user name.
      identity_secure_logging:
        type: bool
        description: Whether to hide passwords in Ansible's output.
