---
- name: Read the CA of these nodes
  b2ct.cloud.deployed:
  delegate_to: "{{ item }}"
  loop: "{{ __tls_holders }}"
  register: __tls_old

- name: Read the CA certificate of the CA node
  b2ct.cloud.deployed:
  delegate_to: "{{ __tls_authority }}"
  register: __tls_new

- name: Refuse a second CA
  ansible.builtin.fail:
    msg: >-
      The site CA is on {{ __tls_former[0] }}, but {{ __tls_authority }} would create a new one. List {{ __tls_former[0] }} as the
      first control node (tls_authority), or see docs/guides/replace-and-remove-nodes.md, Move the front-end to another server
  vars:
    __tls_former: "{{ __tls_old.results | selectattr('is_site_ca') | rejectattr('ca_key', 'eq', __tls_new.ca_key) | map(attribute='item') | list }}"
  when: __tls_former | length > 0 and not __tls_new.is_site_ca
  any_errors_fatal: true
