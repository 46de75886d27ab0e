---
- name: Read this node's update window
  b2ct.cloud.deployed:
  register: __base_own_window

- name: Compare it with those of the redundant peers
  vars:
    __base_readers: >-
      {{ ansible_play_batch | select('in', base_updates_groups | combine) | map('extract', hostvars)
         | selectattr('__base_own_window', 'defined') | map(attribute='inventory_hostname') | list }}
  block:
    - name: Check which of the other peers are reachable
      b2ct.cloud.peer:
      delegate_to: "{{ item }}"
      loop: "{{ base_updates_groups | combine | reject('in', __base_readers) | list }}"
      register: __base_reached
      run_once: true

    - name: Read their update windows
      b2ct.cloud.deployed:
      delegate_to: "{{ item }}"
      loop: "{{ __base_reached.results | selectattr('answers') | map(attribute='item') | list }}"
      register: __base_other_windows
      run_once: true
      failed_when: false  # a broken peer counts as unknown

    - name: Choose this node's update window
      ansible.builtin.set_fact:
        __base_kept_turn: "{{ (__base_readers | b2ct.cloud.keep_turns(base_updates_groups, __base_windows, __base_updates_windows))[inventory_hostname] }}"
      vars:
        __base_windows: >-
          {{ dict(__base_readers | zip(__base_readers | map('extract', hostvars, ['__base_own_window', 'update_window'])))
             | combine(__base_other_windows.results | selectattr('update_window', 'defined') | list | items2dict('item', 'update_window')) }}
