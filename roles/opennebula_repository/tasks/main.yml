---
- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the installed release line
  ansible.builtin.include_tasks: line.yml
  when: opennebula_repository_check_line
  tags: [check_release_line]

- name: Set up the key and the repository
  ansible.builtin.import_tasks: source.yml

- name: Run the tasks of this family of distributions
  ansible.builtin.include_tasks: "{{ item }}"
  with_first_found:
    - files: ["{{ ansible_facts['os_family'] }}.yml"]
      skip: true

# Not a handler: with the free strategy, a host would run the handler that another host has loaded, with that host's conditions.
# The distribution's own package lists are refreshed only if they are older than a day.
- name: Update apt's package lists
  ansible.builtin.shell: |
    lists() { test -n "$(find /var/lib/apt/lists -maxdepth 1 -name "$@")"; }
    {{ (__opennebula_repository_added is changed) | ternary('false', 'true') }} && lists '*_opennebula_binary-*' && exit
    lists '*_dists_{{ ansible_facts.distribution_release }}-security_*' -cmin -1440 &&
      set -- -o Dir::Etc::SourceList={{ __opennebula_repository_file }} -o Dir::Etc::SourceParts=- -o APT::Get::List-Cleanup=0
    apt-get update -o APT::Update::Error-Mode=any "$@"
  register: __opennebula_repository_lists
  changed_when: false  # updated lists do not change the node
  # Another apt may have the lock.
  until: __opennebula_repository_lists.rc == 0
  retries: 5
  delay: 4
  when:
    - ansible_facts['pkg_mgr'] == 'apt'
    - not ansible_check_mode
