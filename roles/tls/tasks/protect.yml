---
- name: Check whether this machine has the key of a CA
  ansible.builtin.stat:
    path: "{{ __tls_key_file }}"
    get_checksum: false
  register: __tls_own_key
  when: not __tls_is_authority

- name: Compare it with the key on the authority's machine
  when: __tls_own_key.stat.exists | default(false)
  block:
    - name: Read this machine's CA
      b2ct.cloud.deployed:
      register: __tls_old

    - name: Read the authority's CA
      b2ct.cloud.deployed:
      delegate_to: "{{ __tls_authority }}"
      register: __tls_new

    - name: Refuse a second CA
      ansible.builtin.fail:
        msg: >-
          The site CA is on {{ inventory_hostname }}, but {{ __tls_authority }} would create a new one. List {{ inventory_hostname }} as the
          first control node (tls_authority), or see docs/how-to/move-the-front-end.md
      when: __tls_old.is_site_ca and not __tls_new.is_site_ca and __tls_old.ca_key != __tls_new.ca_key
      any_errors_fatal: true
