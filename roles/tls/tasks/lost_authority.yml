---
- name: Find the nodes that trust a site CA
  b2ct.cloud.peer:
    path: /etc/b2ct/tls/ca.pem
    close: "{{ item not in ansible_play_hosts_all }}"
  delegate_to: "{{ item }}"
  loop: "{{ query('b2ct.cloud.nodes', 'control', 'hypervisor') }}"
  register: __tls_trusting

- name: Refuse to deploy a reinstalled control node as a new one
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} has no site CA, but {{ __tls_members | first }} was deployed with one, so this would create a new CA and
      perhaps an empty cloud. Run b2ct restore; see docs/guides/recover-from-a-disaster.md. If you have no backup, create the folder
      {{ __tls_key_file | dirname }} with mode 700 on {{ inventory_hostname }}, and deploy again
  vars:
    __tls_members: "{{ __tls_trusting.results | selectattr('exists') | map(attribute='item') | list }}"
  when: __tls_members | length > 0
  any_errors_fatal: true
