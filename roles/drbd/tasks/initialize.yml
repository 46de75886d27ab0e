---
# Read from DRBD, not from the volume below it: the kernel's cache may still show the volume's former contents.
- name: Wait for the state of the other node's copy
  b2ct.cloud.query:
    argv: [drbdadm, dstate, "{{ item.name }}"]
  loop: "{{ __drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  register: __drbd_states
  until: __drbd_states.stdout is not search('Inconsistent/DUnknown')
  retries: 60
  delay: 2
  failed_when: >-
    not ansible_check_mode
    and (__drbd_states.rc | default(1) != 0 or __drbd_states.stdout is search('Inconsistent/DUnknown'))

# An earlier run may have been killed after this copy became the primary one. Only this mark makes a later run format it.
- name: Find volumes that an earlier run initialized but did not format
  b2ct.cloud.stat:
    path: "{{ __drbd_unformatted }}/{{ item.name }}"
  loop: "{{ drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  register: __drbd_marks

- name: Initialize volumes without a complete copy
  ansible.builtin.include_tasks: format.yml
  loop: "{{ __drbd_states.results | zip(__drbd_marks.results) }}"
  loop_control:
    loop_var: __drbd_pair
    label: "{{ __drbd_new.item.name }}"
  vars:
    __drbd_new: "{{ __drbd_pair[0] }}"
    # An incomplete copy may be the last one: its generation decides, not the mark of an earlier run.
    __drbd_begun: "{{ __drbd_pair[1].stat.exists and __drbd_new.stdout is match('UpToDate/') }}"
  when: __drbd_begun or __drbd_new.stdout is match('^Inconsistent/Inconsistent')
