---
- name: Install openssl
  b2ct.cloud.package:
    name: "{{ __tls_packages }}"
    state: present

- name: Create the folders
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: [/etc/b2ct, /etc/b2ct/tls]

- name: Install b2ct-tls
  ansible.builtin.copy:
    # Ansible's Python interpreter: the system may have none at the usual path.
    content: "{{ lookup('ansible.builtin.file', 'b2ct_tls.py') | regex_replace('^#!.*', '#!' ~ __tls_python) }}\n"
    dest: /usr/local/sbin/b2ct-tls
    owner: root
    group: root
    mode: "0755"

# In check mode on a new machine b2ct-tls is not installed yet.
- name: Check whether b2ct-tls is installed
  ansible.builtin.stat:
    path: "{{ item }}"
  register: __tls_tools
  loop: [/usr/local/sbin/b2ct-tls, /usr/bin/openssl]
