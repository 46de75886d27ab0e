---
- name: Compare the folders of all nodes
  block:
    - name: Write a file as oneadmin
      ansible.builtin.command:
        argv: "{{ __nfs_client_probe + ['write', item.path] }}"
      loop: "{{ __nfs_client_datastores }}"
      loop_control:
        label: "{{ item.path }}"
      register: __nfs_client_written
      changed_when: false  # it is removed below
      failed_when: false  # the next task reports the error

    - name: Refuse a folder in which oneadmin cannot keep files
      ansible.builtin.fail:
        msg: "{{ item.item.source }}: {{ item.stderr_lines | last | default('the server does not answer') }}"
      loop: "{{ __nfs_client_written.results | rejectattr('rc', 'eq', 0) }}"
      loop_control:
        label: "{{ item.item.path }}"

    - name: Look for the files of the other nodes
      ansible.builtin.command:
        argv: "{{ __nfs_client_probe + ['find', item.path] + __nfs_client_files }}"
      vars:
        __nfs_client_files: >-
          {{ ansible_play_hosts | map('extract', hostvars) | selectattr('__nfs_client_written', 'defined')
             | map(attribute='__nfs_client_written') | map(attribute='results', default=[]) | flatten | selectattr('rc', 'eq', 0)
             | selectattr('item.source', 'eq', item.source) | map(attribute='stdout') | list }}
      loop: "{{ __nfs_client_datastores }}"
      loop_control:
        label: "{{ item.path }}"
      register: __nfs_client_found
      changed_when: false  # read-only
      failed_when: false  # the next task reports the error

    - name: Refuse a folder that is not the same for all
      ansible.builtin.fail:
        msg: "{{ item.item.source }}: {{ item.stderr_lines | last | default('the server does not answer') }}"
      loop: "{{ __nfs_client_found.results | rejectattr('rc', 'eq', 0) }}"
      loop_control:
        label: "{{ item.item.path }}"
  always:
    - name: Remove the file
      ansible.builtin.command:
        argv: "{{ __nfs_client_probe + ['remove', item.item.path, item.stdout] }}"
      loop: "{{ __nfs_client_written.results | default([]) | selectattr('rc', 'eq', 0) }}"
      loop_control:
        label: "{{ item.item.path }}"
      changed_when: false  # it was written above
