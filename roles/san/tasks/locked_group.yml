---
# Without lvmlockd, only the drivers' lock files on the front-end protect the LVM metadata. Of two concurrent changes, one would be lost.
- name: Check whether the front-ends answer
  b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: "{{ __san_frontends }}"
  register: __san_reached

- name: Refuse to change the volume group without its lock
  ansible.builtin.assert:
    that:
      - san_frontends | length > 0 or 'control' in groups
      - __san_unreachable | length == 0
    quiet: true
    fail_msg: >-
      {{ san_volume_group }} can change only under the lock on OpenNebula's front-end, but
      {{ __san_unreachable | join(', ') ~ ' cannot be reached' if __san_unreachable else 'the inventory has no group control' }}.
      Set san_frontends to the hosts on which oned can run now
  vars:
    __san_unreachable: "{{ __san_reached.results | default([]) | rejectattr('answers') | map(attribute='item') | list }}"

- name: Change the volume group under the drivers' lock
  block:
    - name: Take the drivers' lock
      ansible.builtin.command:
        argv: [python3, -I, "-", lease, "{{ san_volume_group }}"]
        stdin: "{{ lookup('b2ct.cloud.node_script', 'volumes') }}"
      delegate_to: "{{ item }}"
      loop: "{{ __san_frontends }}"
      register: __san_leases
      changed_when: false  # it is released below

    - name: Change the volume group
      ansible.builtin.import_tasks: group.yml
  always:
    - name: Release the drivers' lock
      ansible.builtin.command:
        argv: [python3, -I, "-", release, "{{ item.stdout }}"]
        stdin: "{{ lookup('b2ct.cloud.node_script', 'volumes') }}"
      delegate_to: "{{ item.item }}"
      loop: "{{ __san_leases.results | default([]) | selectattr('stdout', 'defined') | selectattr('stdout') | list }}"
      loop_control:
        label: "{{ item.item }}"
      changed_when: false  # see above
