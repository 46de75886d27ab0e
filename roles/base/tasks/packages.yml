---
# The apt module looks at the same paths, but only after it has loaded all lists.
- name: Check whether the package lists are less than a day old
  b2ct.cloud.query:
    argv: [find, /var/lib/apt/periodic/update-success-stamp, /var/lib/apt/lists, -maxdepth, "0", -mtime, "-1", -print, -quit, -o, -quit]
  register: __base_recent_lists
  failed_when: false  # only some systems have the stamp
  when: ansible_facts['pkg_mgr'] == 'apt'

- name: Refresh the package lists
  ansible.builtin.apt:
    update_cache: true
  when:
    - ansible_facts['pkg_mgr'] == 'apt' and not __base_sources_pending
    - __base_recent_lists.stdout == '' or __base_sources_added is changed or __base_access.sources_changed
  # Updated package lists do not change the node.
  changed_when: false

- name: Install the packages that this role configures
  b2ct.cloud.package:
    name: "{{ __base_packages + (__base_updates_packages if base_updates else []) + ([] if ansible_check_mode else __base_early_packages) }}"
    state: present
  register: __base_installed
  when: not __base_sources_pending

# In check mode apt has not read a new repository, and would not find its packages.
- name: Install the site's extra packages
  b2ct.cloud.package:
    name: "{{ base_packages }}"
    state: present
  when:
    - base_packages | length > 0
    - not __base_sources_pending
    - not (ansible_check_mode and __base_sources_added is changed)

- name: Report what check mode cannot compare
  ansible.builtin.debug:
    msg: Packages or repositories are not ready. Time, ssh, firewall and updates are compared only after they are.
  when: not __base_complete
