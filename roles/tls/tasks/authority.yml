---
# These tasks run on the CA node, on behalf of every node of the play.
- name: Check whether the CA node has b2ct-tls
  b2ct.cloud.stat:
    path: /usr/local/sbin/b2ct-tls
  delegate_to: "{{ __tls_authority }}"
  register: __tls_authority_tool

- name: Refuse to continue without the CA
  ansible.builtin.assert:
    that: __tls_authority_tool.stat.exists or ansible_check_mode
    fail_msg: >-
      The site's certificate authority belongs on {{ __tls_authority }}, where the role tls has not run yet: run it
      there first (without --limit, or with {{ __tls_authority }} in it)
    quiet: true

- name: Create the CA's key and certificate
  ansible.builtin.command:
    argv: >-
      {{ __tls_call
         + ['authority', '--subject', tls_authority_name, '--key-type', tls_key_type, '--permit']
         + tls_permitted }}
  delegate_to: "{{ __tls_authority }}"
  # At a site without a control node, each node has its own.
  run_once: "{{ tls_authority | length > 0 }}"
  check_mode: false
  register: __tls_made
  when: __tls_authority_tool.stat.exists
  changed_when: (__tls_made.stdout | from_json).changed
