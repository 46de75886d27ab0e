---
# Accounts keep their driver, whatever DEFAULT_AUTH says. Without mapped groups, it refuses all of them.
- name: End the logins with a former directory
  ansible.builtin.file:
    path: /var/lib/one/b2ct-ldap-groups.yaml
    state: absent
  when: identity_ldap | length == 0

- name: End the logins with certificates of former authorities
  ansible.builtin.file:
    path: /etc/b2ct/identity/x509.json
    state: absent
  when: identity_authorities | length == 0
