---
- name: Report what Ansible has received
  hosts: all
  gather_facts: false
  tasks:
    - name: Fail unless only tagged tasks run
      ansible.builtin.fail:
    - name: Fail unless the check of the release line is skipped
      tags: [report, check_release_line]
      ansible.builtin.fail:
    - name: Print the options
      tags: [report]
      ansible.builtin.debug:
        msg:
          hosts: "{{ ansible_play_hosts_all | join(',') }}"
          check: "{{ ansible_check_mode }}"
          diff: "{{ ansible_diff_mode }}"
          user: "{{ ansible_user }}"
          secret: "{{ vault_root_password }}"
          note: "{{ note }}"
          call_log: "{{ __b2ct_debug_environment.B2CT_CALL_LOG }}"
          verbosity: "{{ ansible_verbosity }}"
          forks: "{{ ansible_forks }}"
          gathering: "{{ lookup('ansible.builtin.config', 'DEFAULT_GATHERING') }}"
          pipelining: "{{ lookup('ansible.builtin.config', 'ANSIBLE_PIPELINING') }}"
          inject_facts: "{{ lookup('ansible.builtin.config', 'INJECT_FACTS_AS_VARS') }}"
          unparsed_fails: "{{ lookup('ansible.builtin.config', 'INVENTORY_ANY_UNPARSED_IS_FAILED') }}"
