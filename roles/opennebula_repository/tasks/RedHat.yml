---
- name: Enable EPEL
  ansible.builtin.package:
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
