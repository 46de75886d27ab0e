---
- name: Look for a CA key on nodes other than the CA node
  b2ct.cloud.peer:
    path: "{{ __tls_key_file }}"
  delegate_to: "{{ item }}"
  loop: "{{ ([inventory_hostname] + (__tls_left_out if __tls_asks_others else [])) | reject('eq', __tls_authority) | list }}"
  vars:
    __tls_left_out: "{{ query('b2ct.cloud.nodes', 'control') | reject('in', ansible_play_hosts_all) | list }}"
    __tls_asks_others: "{{ tls_authority in query('b2ct.cloud.nodes', 'control') and inventory_hostname == ansible_play_batch[0] }}"
  register: __tls_keys

- name: Compare that key with the one on the CA node
  ansible.builtin.include_tasks: second_authority.yml
  vars:
    __tls_holders: "{{ __tls_keys.results | selectattr('exists') | map(attribute='item') | list }}"
  when: __tls_holders | length > 0

# An admin who replaces the CA on purpose deletes its files, but not its folder.
- name: Look for the CA's folder
  b2ct.cloud.stat:
    path: "{{ __tls_key_file | dirname }}"
  register: __tls_folder
  when: inventory_hostname == tls_authority

- name: Check that no node belongs to a CA that is lost
  ansible.builtin.include_tasks: lost_authority.yml
  when: __tls_folder.stat is defined and not __tls_folder.stat.exists
