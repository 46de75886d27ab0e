---
- name: Load the variables of the OS family
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Install the tools that give nginx access
  b2ct.cloud.package:
    name: "{{ __marketplace_packages }}"
    state: present

- name: Create the folder of the appliances
  b2ct.cloud.file:
    path: /var/lib/one/marketplace
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "0711"

# With it, backup and prune also find a marketplace that has no appliances.
- name: Create the lock for publishing
  b2ct.cloud.copy:
    content: ""
    dest: /var/lib/one/marketplace/.lock
    owner: oneadmin
    group: oneadmin
    mode: "0600"

- name: Check whether nginx can pass through oneadmin's home
  b2ct.cloud.query:
    argv: [runuser, -u, "{{ __marketplace_nginx_user }}", --, test, -x, /var/lib/one]
  register: __marketplace_reachable
  failed_when: false

- name: Let nginx pass through oneadmin's home
  ansible.builtin.command:
    argv: [setfacl, --modify, "user:{{ __marketplace_nginx_user }}:x", /var/lib/one]
  when: __marketplace_reachable.rc != 0
  changed_when: true

- name: Allow nginx in SELinux to read the appliances
  b2ct.cloud.selinux:
    folders: {/var/lib/one/marketplace: httpd_sys_content_t}
