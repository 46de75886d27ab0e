---
# oned generates its services' passwords at its first start, and hypervisors accept one key of oneadmin. Both must be the same on
# all nodes of the pair.
- name: Find the service accounts' files on the active node
  ansible.builtin.find:
    paths: [/var/lib/one/.one, /var/lib/one/.ssh]
    patterns: ["*_auth", "*_key", id_rsa, id_rsa.pub, authorized_keys]
    hidden: true
  register: __opennebula_frontend_accounts
  when: opennebula_frontend_active

- name: Read the service accounts' files
  ansible.builtin.slurp:
    src: "{{ item.path }}"
  loop: "{{ __opennebula_frontend_accounts.files | default([]) | sort(attribute='path') }}"
  loop_control:
    label: "{{ item.path }}"
  register: __opennebula_frontend_contents
  when: opennebula_frontend_active
  no_log: "{{ opennebula_frontend_secure_logging }}"

- name: Check that the files were read on the active node
  ansible.builtin.import_tasks: not_moved.yml

- name: Write the service accounts' files to the standby node
  b2ct.cloud.copy:
    content: "{{ item.content | b64decode }}"
    dest: "{{ item.source }}"
    owner: oneadmin
    group: oneadmin
    mode: "0600"
  loop: >-
    {{ opennebula_frontend_failover_hosts | map('extract', hostvars) | selectattr('opennebula_frontend_active', 'defined')
       | selectattr('opennebula_frontend_active') | map(attribute='__opennebula_frontend_contents', default={})
       | map(attribute='results', default=[]) | flatten | selectattr('content', 'defined') }}
  loop_control:
    label: "{{ item.source }}"
  diff: false
  when:
    - not opennebula_frontend_active
    - __opennebula_frontend_installed.stat.exists
  no_log: "{{ opennebula_frontend_secure_logging }}"
  notify: Reload oneadmin's ssh agent
