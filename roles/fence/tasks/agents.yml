---
- name: Load the variables of this system
  ansible.builtin.import_tasks: facts.yml

# An agent may be the site's own program, which is in no package.
- name: List the installed fence agents
  ansible.builtin.find:
    paths: [/usr/sbin, /usr/local/sbin]
    patterns: fence_*
    file_type: any
  register: __fence_installed

- name: Install missing fence agents
  when: __fence_missing | length > 0
  vars:
    __fence_missing: "{{ __fence_agents | difference(__fence_installed.files | map(attribute='path') | map('basename')) }}"
  block:
    - name: Enable the repositories of the fence agents
      ansible.builtin.include_role:
        name: b2ct.cloud.dnf_repositories
      vars:
        dnf_repositories_enabled: "{{ __fence_repositories }}"
      when: __fence_repositories | length > 0

    - name: Install the fence agents' packages
      b2ct.cloud.package:
        name: "{{ __fence_packages }}"
        state: present

- name: Install the programs that the fence agents run
  b2ct.cloud.package:
    name: "{{ __fence_tools }}"
    state: present
  # ipmitool recommends openipmi, whose service is needed only for the node's own BMC.
  module_defaults: {ansible.builtin.apt: {install_recommends: false}}
  when: __fence_tools | length > 0
