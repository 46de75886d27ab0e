---
- name: Check the installed release line of OpenNebula
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
    tasks_from: line.yml
  when:
    - __base_opennebula_repository | length > 0
    - opennebula_repository_check_line | default(true)
  tags: [check_release_line]

# One broken repository makes every apt or dnf call fail. The opennebula_repository role adds this repository again.
- name: Remove OpenNebula's repository if it is outdated, or not needed here
  b2ct.cloud.package_source:
    remove_outdated: "{{ __base_source_file | format('opennebula') }}"
    url: "{{ __base_opennebula_repository }}"
    login: "{{ opennebula_repository_login | default('') }}"
  when: base_remove_opennebula_repository or __base_opennebula_repository | length > 0
  register: __base_source_removed

- name: Add the site's repositories
  b2ct.cloud.package_source:
    dest: "{{ __base_source_file | format(item.name) }}"
    url: "{{ item.url }}"
    url_type: "{{ item.url_type | default(omit) }}"
    login: "{{ base_repository_logins[item.name] | default('') }}"
    gpg_key: "{{ item.gpg_key }}"
    suite: "{{ item.suite | default(omit) }}"
    components: "{{ item.components | default(omit) }}"
    signed_metadata: "{{ item.signed_metadata | default(omit) }}"
  loop: "{{ base_repositories }}"
  loop_control:
    label: "{{ item.name }}"
  register: __base_sources_added
