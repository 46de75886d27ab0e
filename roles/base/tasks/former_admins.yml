---
- name: Refuse to disable a current admin
  ansible.builtin.assert:
    that: base_former_admins | intersect(base_admins | map(attribute='name')) | length == 0
    fail_msg: >-
      {{ base_former_admins | intersect(base_admins | map(attribute='name')) | join(', ') }}: both in base_admins and in
      base_former_admins; remove the name from one of them.
    quiet: true

- name: Look up the former admins' accounts
  ansible.builtin.getent:
    database: passwd
    key: "{{ item }}"
    fail_key: false
  loop: "{{ base_former_admins }}"
  register: __base_former

- name: Lock the former admins' accounts
  ansible.builtin.user:
    name: "{{ item.item }}"
    password_lock: true
    # Expire the account (2 January 1970), so that key-based logins are refused too.
    expires: 86400
  loop: "{{ __base_former.results }}"
  loop_control:
    label: "{{ item.item }}"
  when: item.ansible_facts.getent_passwd[item.item] is truthy

- name: Revoke the former admins' sudo rights
  b2ct.cloud.file:
    path: /etc/sudoers.d/b2ct-{{ item | replace('.', '+') }}
    state: absent
  loop: "{{ base_former_admins }}"

- name: Remove the former admins' authorized keys
  b2ct.cloud.file:
    path: "{{ item.ansible_facts.getent_passwd[item.item][4] }}/.ssh/authorized_keys"
    state: absent
  loop: "{{ __base_former.results }}"
  loop_control:
    label: "{{ item.item }}"
  when: item.ansible_facts.getent_passwd[item.item] is truthy
