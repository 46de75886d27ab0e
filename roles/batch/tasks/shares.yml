---
- name: Install the program that sets the shares
  b2ct.cloud.node_program:
    name: batch_shares
    dest: /usr/local/sbin/b2ct-batch-shares

- name: Write the groups and their shares
  b2ct.cloud.copy:
    content: "{{ {'shares': batch_shares, 'groups': batch_user_groups} | to_nice_json }}\n"
    dest: /etc/b2ct/batch/shares.json
    owner: root
    group: slurm
    mode: "0640"

# Groups belong to a cluster, which the controller registers when it starts with accounting.
- name: Restart what has changed
  ansible.builtin.meta: flush_handlers

- name: Set the shares in Slurm
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-batch-shares]
  register: __batch_shared
  until: __batch_shared.rc == 0
  retries: 20
  delay: 3
  changed_when: __batch_shared.stdout | length > 0
  when: not ansible_check_mode

- name: Report the users who cannot leave their former group yet
  ansible.builtin.debug:
    msg: "{{ __batch_shared.stderr }}"
  when: __batch_shared.stderr | default('') | length > 0
  tags: [unfinished]
