---
- name: Install openssl
  b2ct.cloud.package:
    name: "{{ __tls_packages }}"
    state: present

- name: Create the folders
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: [/etc/b2ct, /etc/b2ct/tls]

- name: Install b2ct-tls
  b2ct.cloud.node_program:
    name: tls
    dest: /usr/local/sbin/b2ct-tls
    # The system may have no Python at the usual path.
    interpreter: "{{ __tls_python }}"

# In check mode on a new node b2ct-tls is not installed yet.
- name: Check whether b2ct-tls is installed
  b2ct.cloud.stat:
    path: "{{ item }}"
  register: __tls_tools
  loop: [/usr/local/sbin/b2ct-tls, /usr/bin/openssl]
