---
# Before anything is written: a wrong key must not replace one that works.
- name: Log in to the cluster, and list the pools
  b2ct.cloud.query:
    argv: >-
      {{ ['sh', '-c', lookup('ansible.builtin.file', 'try-login'), 'try-login']
         + [ceph_client_monitors | join(','), ceph_client_user, ceph_client_fsid] + ceph_client_pools }}
    stdin: "{{ ceph_client_key }}"
  register: __ceph_client_login
  failed_when: false  # the next task reports the error
  no_log: "{{ ceph_client_secure_logging }}"

- name: Refuse settings that the cluster does not accept
  ansible.builtin.fail:
    msg: "{{ __ceph_client_login.stderr_lines | default([]) | join(' ') | replace(ceph_client_key, '...') }}"
  when: __ceph_client_login.rc | default(1) != 0

- name: Compare the settings with what is deployed
  ansible.builtin.import_tasks: protect.yml

- name: Write the key
  b2ct.cloud.copy:
    content: "{{ ceph_client_key }}"
    dest: "{{ __ceph_client_key_file }}"
    owner: root
    group: oneadmin
    mode: "0640"
  diff: false
  no_log: "{{ ceph_client_secure_logging }}"

- name: Write the settings
  b2ct.cloud.template:
    src: etc/ceph/b2ct.conf.j2
    dest: /etc/ceph/b2ct.conf
    owner: root
    group: root
    mode: "0644"
