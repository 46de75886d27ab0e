---
- name: Create the folder of a domain's keys
  b2ct.cloud.file:
    path: "/etc/cvmfs/keys/{{ __cvmfs_client_domain }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  when: __cvmfs_client_keys | length > 0
  vars: &domain
    __cvmfs_client_keys: "{{ cvmfs_client_domains[__cvmfs_client_domain]['keys'] | default([]) }}"

- name: Write the keys of a domain
  b2ct.cloud.copy:
    content: "{{ item }}\n"
    dest: "/etc/cvmfs/keys/{{ __cvmfs_client_domain }}/b2ct-{{ __cvmfs_client_number }}.pub"
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __cvmfs_client_keys }}"
  loop_control:
    index_var: __cvmfs_client_number
    label: "{{ __cvmfs_client_domain }}"
  vars: *domain
  notify: Reload CVMFS

- name: Configure a domain
  b2ct.cloud.template:
    src: etc/cvmfs/domain.d/domain.local.j2
    dest: "/etc/cvmfs/domain.d/{{ __cvmfs_client_domain }}.local"
    owner: root
    group: root
    mode: "0644"
    validate: sh -n %s
  vars: *domain
  notify: Reload CVMFS
