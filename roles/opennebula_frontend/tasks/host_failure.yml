---
- name: Install ping, with which the hook checks its own network
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_ping }}"
    state: present

- name: Install the hook for failed hosts
  ansible.builtin.copy:
    content: "{{ lookup('ansible.builtin.file', 'host_failure') | b2ct.cloud.with_oned_client }}\n"
    dest: /var/lib/one/remotes/hooks/b2ct/host_failure
    owner: root
    group: oneadmin
    mode: "0750"
    validate: python3 -m py_compile %s

- name: Allow the hook to fence machines
  ansible.builtin.template:
    src: etc/sudoers.d/b2ct_fence.j2
    # The names b2ct-* are those of the admins' files.
    dest: /etc/sudoers.d/b2ct_fence
    owner: root
    group: root
    mode: "0440"
    validate: visudo -cf %s
