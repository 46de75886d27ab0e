---
- name: Require a repository to mount
  ansible.builtin.assert:
    that: cvmfs_client_repositories | length > 0
    quiet: true
    fail_msg: Set cvmfs_client_repositories to the repositories to mount, such as belle.cern.ch.

- name: Refuse settings that the client cannot use
  ansible.builtin.assert:
    that:
      - cvmfs_client_repositories | reject('match', '^[a-z0-9][a-z0-9.-]*[.][a-z0-9-]+$') | length == 0
      - cvmfs_client_proxies | reject('match', '^http://[A-Za-z0-9.:\[\]-]+:[0-9]+$') | length == 0
      - cvmfs_client_quota >= 1073741824
      - cvmfs_client_package_repository is match('https://')
      - cvmfs_client_key_url is match('https://')
      - cvmfs_client_key_fingerprint is match('^[0-9A-F]{40}$')
    quiet: true
    fail_msg: >-
      One of the variables cvmfs_client_* is wrong: repositories are full names (belle.cern.ch), proxies are http://address:port,
      the quota is at least 1 GiB, URLs of packages and key begin with https://, and the fingerprint has 40 digits
