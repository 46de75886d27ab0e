---
# A copy whose synchronization was interrupted is inconsistent as well, and may be the last one of the data. DRBD writes the
# generation 4 (UUID_JUST_CREATED) into new metadata only, and replaces it as soon as data are written.
- name: Read the generation of both nodes' data
  b2ct.cloud.query:
    argv: [drbdadm, get-gi, "{{ __drbd_new.item.name }}"]
  loop: "{{ drbd_nodes | map(attribute='host') }}"
  delegate_to: "{{ item }}"
  register: __drbd_generations
  when: not __drbd_begun

- name: Refuse to format a copy that has held data
  when: not __drbd_begun
  ansible.builtin.assert:
    that: __drbd_used | length == 0
    quiet: true
    fail_msg: >-
      Neither copy of {{ __drbd_new.item.name }} is whole, and the one of {{ __drbd_used | join(' and ') }} has held data. It may be the last
      copy, so nothing is formatted. See docs/guides/repair-the-ha-pair.md, Neither copy is whole
  vars:
    __drbd_used: "{{ __drbd_generations.results | rejectattr('stdout', 'match', '0{15}4:') | map(attribute='item') | list }}"

- name: Create the folder that marks unformatted volumes
  b2ct.cloud.file:
    path: "{{ __drbd_unformatted }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Mark the volume as unformatted
  ansible.builtin.file:
    path: "{{ __drbd_unformatted }}/{{ __drbd_new.item.name }}"
    state: touch
    access_time: preserve
    modification_time: preserve
    mode: "0600"

- name: Make this node's copy the primary one
  ansible.builtin.command:
    argv: "{{ ['drbdadm', 'primary'] + ([] if __drbd_begun else ['--force']) + [__drbd_new.item.name] }}"
  changed_when: true  # neither copy has any data

- name: Check whether the volume has a file system already
  ansible.builtin.command:
    argv: [blkid, --probe, "/dev/drbd{{ __drbd_new.item.minor }}"]
  register: __drbd_probed
  changed_when: false  # read-only
  # 2: no file system was found. Existing data are never overwritten. An earlier run may have stopped right after it formatted the volume.
  failed_when: __drbd_probed.rc not in ([0, 2] if __drbd_begun else [2]) and not ansible_check_mode

- name: Create the file system
  ansible.builtin.command:
    argv: ["mkfs.{{ __drbd_new.item.filesystem }}", -q, "/dev/drbd{{ __drbd_new.item.minor }}"]
  changed_when: true  # it runs only on a volume without a file system
  tags: [risk_data]
  when: ansible_check_mode or __drbd_probed.rc == 2

# Label now, because the cluster starts a service as soon as it has mounted the volume. The mount is in a private namespace, so a
# killed run does not leave it behind.
- name: Give the file system its SELinux labels
  ansible.builtin.command:
    argv:
      - sh
      - -c
      - '! selinuxenabled 2>/dev/null || unshare --mount sh -ec "$0" "$@"'
      - 'mount -o X-mount.mkdir "$0" "$1"; restorecon -R "$1/"; umount "$1"'
      - /dev/drbd{{ __drbd_new.item.minor }}
      - "{{ __drbd_new.item.mount }}"
  changed_when: true  # a new file system has no labels

- name: Remove the mark of an unformatted volume
  b2ct.cloud.file:
    path: "{{ __drbd_unformatted }}/{{ __drbd_new.item.name }}"
    state: absent

- name: Make the volume secondary until the pair uses it
  ansible.builtin.command:
    argv: [drbdadm, secondary, "{{ __drbd_new.item.name }}"]
  changed_when: true  # it was made primary above
