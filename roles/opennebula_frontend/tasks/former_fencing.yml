---
# Earlier releases wrote the rules into b2ct-fence, which may be the file of an admin named fence.
- name: Remove the hook's rules for sudo that are no longer needed
  b2ct.cloud.lineinfile:
    path: /etc/sudoers.d/{{ item }}
    regexp: "^oneadmin .* /usr/local/sbin/b2ct-fence "
    state: absent
  loop: "{{ ['b2ct-fence'] + ([] if opennebula_frontend_fenced_hosts else ['b2ct_fence']) }}"

# Without this file, the recovery timer does nothing.
- name: Remove the list of hosts that the front-end no longer recovers
  b2ct.cloud.file:
    path: /etc/b2ct/host-failure.json
    state: absent
  when: __opennebula_frontend_recovered_hosts | length == 0
