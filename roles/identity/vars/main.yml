---
__identity_x509:
  authorities: "{{ identity_authorities }}"
  subjects: "{{ identity_subjects }}"
  lists: /var/lib/b2ct-x509
  proxy: "{{ opennebula_frontend_proxy | default('') }}"
  direct: "{{ opennebula_frontend_proxy_direct | default([]) }}"
__identity_ca_file: /etc/b2ct/identity/ldap.pem
# The active front-end's result for each mapped group; empty if that node is not part of this run.
__identity_groups: >-
  {{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__identity_asked.results', default=[]) | flatten
     | selectattr('id', 'defined') | list }}
