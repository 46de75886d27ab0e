---
- name: Create the client's folders
  b2ct.cloud.file:
    path: "/etc/cvmfs/{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: ["", domain.d, keys]

- name: Configure the client
  b2ct.cloud.template:
    src: etc/cvmfs/default.local.j2
    dest: /etc/cvmfs/default.local
    owner: root
    group: root
    mode: "0644"
    validate: sh -n %s
  notify: Reload CVMFS

- name: Configure the site's own domains
  ansible.builtin.include_tasks: domain.yml
  loop: "{{ cvmfs_client_domains.keys() | sort }}"
  loop_control:
    loop_var: __cvmfs_client_domain

- name: Set the caches for Belle II's software
  b2ct.cloud.template:
    src: etc/profile.d/b2ct-belle2.sh.j2
    dest: /etc/profile.d/b2ct-belle2.sh
    owner: root
    group: root
    mode: "0644"
  when: cvmfs_client_proxies | length > 0
