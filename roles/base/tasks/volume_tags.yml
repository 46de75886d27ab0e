---
- name: Tag the volumes that keep their data, and remove the tag of an unfinished installation
  vars:
    __base_rows: "{{ __base_volumes.stdout_lines | map('trim') | map('split', ',') | selectattr(0, 'eq', __base_group) | list }}"
    __base_tags: "{{ (__base_rows | first | default([]))[2:] }}"
    __base_keeps: "{{ base_keep_volumes | dict2items }}"
    __base_new_tags: >-
      {{ __base_keeps | selectattr('value') | map(attribute='key') | select('in', __base_rows | map(attribute=1) | list)
         | map('regex_replace', '^', 'b2ct-keep-') | reject('in', __base_tags) | list }}
    __base_old_tags: >-
      {{ (__base_keeps | rejectattr('value') | map(attribute='key') | map('regex_replace', '^', 'b2ct-keep-') | list + ['b2ct-unfinished'])
         | select('in', __base_tags) | list }}
    __base_options: >-
      {{ __base_new_tags | map('regex_replace', '^', '--addtag=') | list + __base_old_tags | map('regex_replace', '^', '--deltag=') | list }}
  when: __base_options | length > 0
  block:
    - name: Change the tags of the volume group
      ansible.builtin.command:
        argv: "{{ ['vgchange'] + __base_options + [__base_group] }}"
      changed_when: true  # it runs only if the tags differ

    - name: Show which tags would change
      ansible.builtin.debug:
        msg: vgchange {{ __base_options | join(' ') }} {{ __base_group }}
      changed_when: true  # check mode skips the command
      when: ansible_check_mode
