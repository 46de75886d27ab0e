---
# dnf keeps the keys for the signature of the metadata in its cache, also those of an earlier gpgkey.
- name: Find dnf's cache of the repository
  ansible.builtin.find:
    paths: /var/cache/dnf
    patterns: ^opennebula-[0-9a-f]{16}$
    use_regex: true
    file_type: directory
  when: __opennebula_repository_trusted is changed or __opennebula_repository_added is changed
  register: __opennebula_repository_caches

- name: Remove that cache
  b2ct.cloud.file:
    path: "{{ item }}"
    state: absent
  loop: "{{ __opennebula_repository_caches.files | default([]) | map(attribute='path') | list }}"

- name: Enable EPEL
  b2ct.cloud.package:
    name: epel-release
    state: present
  when: opennebula_repository_epel

- name: Enable CRB, which EPEL's packages need
  ansible.builtin.include_role:
    name: b2ct.cloud.dnf_repositories
  vars:
    # EL 8 calls it PowerTools.
    dnf_repositories_enabled: [crb, powertools]
  when: opennebula_repository_epel
