---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Prepare the folders
  ansible.builtin.import_tasks: folders.yml

- name: Disable the login methods that the site no longer has
  ansible.builtin.import_tasks: withdraw.yml

- name: Set up LDAP authentication
  ansible.builtin.include_tasks: ldap.yml
  when: identity_ldap | length > 0 and __identity_installed.stat.exists

- name: Set up X.509 authentication
  ansible.builtin.include_tasks: x509.yml
  when: identity_authorities | length > 0 and __identity_installed.stat.exists
