---
- name: Ask dnf
  block:
    - name: List the disabled repositories
      b2ct.cloud.query:
        argv: [dnf, -q, repolist, --disabled]
      register: __dnf_repositories_disabled
  rescue:
    - name: Refuse a host without a working dnf
      ansible.builtin.fail:
        msg: >-
          This role needs the package dnf of Enterprise Linux, but dnf repolist fails:
          {{ __dnf_repositories_disabled.stderr | default('') or __dnf_repositories_disabled.msg }}

- name: Enable the needed repositories
  when: __dnf_repositories_needed | length > 0
  vars:
    __dnf_repositories_needed: >-
      {{ dnf_repositories_enabled | select('in', __dnf_repositories_disabled.stdout | regex_findall('(?m)^\S+')) | list }}
  block:
    - name: Install the plugin that enables repositories
      b2ct.cloud.package:
        name: dnf-plugins-core
        state: present

    - name: Enable the repositories
      ansible.builtin.command:
        argv: "{{ ['dnf', '-q', 'config-manager', '--set-enabled'] + __dnf_repositories_needed }}"
      changed_when: true  # they were disabled
