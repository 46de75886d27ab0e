---
# Earlier releases wrote the rules into b2ct-fence, which may be the file of an admin named fence.
- name: Remove the hook's rules for sudo that are no longer needed
  ansible.builtin.lineinfile:
    path: /etc/sudoers.d/{{ item }}
    regexp: "^oneadmin .* /usr/local/sbin/b2ct-fence "
    state: absent
  loop: "{{ ['b2ct-fence'] + ([] if opennebula_frontend_fenced_hosts else ['b2ct_fence']) }}"
