---
# Another repository would let the next update of all packages change the release line without a migration.
- name: Compare the installed OpenNebula with the site's release line
  when: __opennebula_repository_line | length > 0
  vars:
    # Only what the inventory has: hostvars lacks the defaults of roles.
    __opennebula_repository_line: >-
      {{ hostvars[inventory_hostname].opennebula_frontend_version
         | default(hostvars[inventory_hostname].opennebula_node_version | default('')) | string }}
  block:
    # A new node has no packages, and must get those of the control nodes.
    - name: Check the installed version on this node and the control nodes
      b2ct.cloud.query:
        argv: [sh, -c, "{{ lookup('ansible.builtin.file', 'installed.sh') }}", installed.sh, "{{ __opennebula_repository_line }}", alone]
      loop: >-
        {{ ([inventory_hostname] + opennebula_node_frontends | default([]) + opennebula_frontend_failover_hosts | default([])) | unique }}
      delegate_to: "{{ item }}"
      register: __opennebula_repository_answers
      failed_when: false  # the next task reports the error
      ignore_unreachable: true

    - name: Refuse another release line, and an unfinished upgrade
      ansible.builtin.fail:
        msg: "{{ item.item }}: {{ item.stdout }}; run b2ct upgrade"
      loop: "{{ __opennebula_repository_answers.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 3) | list }}"
      loop_control:
        label: "{{ item.item }}"
