---
# Accounts keep their driver, whatever DEFAULT_AUTH says. Without mapped groups, it refuses all of them.
- name: Disable logins through a former LDAP directory
  b2ct.cloud.file:
    path: /var/lib/one/b2ct-ldap-groups.yaml
    state: absent
  when: identity_ldap | length == 0

- name: Disable logins with certificates of former CAs
  b2ct.cloud.file:
    path: /etc/b2ct/identity/x509.json
    state: absent
  when: identity_authorities | length == 0
