---
- name: Look for the key of a CA on other machines than the authority's
  b2ct.cloud.peer:
    path: "{{ __tls_key_file }}"
  delegate_to: "{{ item }}"
  loop: "{{ ([inventory_hostname] + (__tls_left_out if __tls_asks_others else [])) | reject('eq', __tls_authority) | list }}"
  vars:
    __tls_left_out: "{{ groups['control'] | default([]) | reject('in', ansible_play_hosts_all) | list }}"
    __tls_asks_others: "{{ tls_authority in groups['control'] | default([]) and inventory_hostname == ansible_play_batch[0] }}"
  register: __tls_keys

- name: Compare it with the key on the authority's machine
  vars:
    __tls_holders: "{{ __tls_keys.results | selectattr('exists') | map(attribute='item') | list }}"
  when: __tls_holders | length > 0
  block:
    - name: Read the CA of these machines
      b2ct.cloud.deployed:
      delegate_to: "{{ item }}"
      loop: "{{ __tls_holders }}"
      register: __tls_old

    - name: Read the authority's CA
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
