---
- name: Check whether dlm can ask Pacemaker about fenced members
  b2ct.cloud.query:
    argv: [sh, -s]
    stdin: "{{ lookup('ansible.builtin.file', 'fence-library.sh') }}"
  register: __cluster_fence_library

- name: Give Pacemaker's library the name that dlm expects
  ansible.builtin.file:
    path: "{{ __cluster_fence_library.stdout_lines[0] }}"
    src: "{{ __cluster_fence_library.stdout_lines[1] }}"
    state: link
    follow: false
  when: __cluster_fence_library.stdout | length > 0
