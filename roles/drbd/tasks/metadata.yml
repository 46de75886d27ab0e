---
- name: Read the signatures on the volumes
  b2ct.cloud.query:
    argv: [wipefs, --noheadings, --output, "TYPE,UUID", "{{ item.disk }}"]
  loop: "{{ drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  register: __drbd_held

- name: Compute a checksum of contents without a UUID
  ansible.builtin.shell:
    cmd: set -o pipefail && head --bytes=1M {{ item.item.disk | quote }} | sha256sum | cut --characters=1-12
    executable: /bin/bash
  loop: "{{ __drbd_held.results }}"
  loop_control:
    label: "{{ item.item.name }}"
  when: "'drbd' not in item.stdout.split() and item.stdout_lines | reject('search', '[^ ] +[^ ]') | list | length > 0"
  register: __drbd_contents
  changed_when: false  # read-only
  check_mode: false

# The consent string includes the volume's contents, so an old consent cannot erase the volume a second time.
- name: Refuse to overwrite data without consent
  ansible.builtin.assert:
    that: __drbd_words | length == 0 or 'drbd' in __drbd_words or __drbd_consent in drbd_erase
    quiet: true
    fail_msg: >-
      {{ item.item.item.disk }} holds {{ __drbd_words | join(' ') }} and is not a DRBD volume yet.
      {{ 'The name of a volume alone is no consent: it must name the contents, too.' if item.item.item.name in drbd_erase else '' }}
      If this data may be lost, consent with: -e '{"drbd_erase": ["{{ __drbd_consent }}"]}'
      (one list for all volumes of both nodes)
  vars:
    # Some controllers write arbitrary bytes as UUID.
    __drbd_words: "{{ item.item.stdout.split() | unique | map('regex_replace', '[^A-Za-z0-9_.:+-]', '_') | list }}"
    __drbd_consent: "{{ ([item.item.item.name] + __drbd_words + item.stdout_lines | default([])) | join(' ') }}"
  loop: "{{ __drbd_contents.results }}"
  loop_control:
    label: "{{ item.item.item.name }}"

- name: Check which mount points exist
  b2ct.cloud.stat:
    path: "{{ item.mount }}"
    follow: true
  loop: "{{ drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  register: __drbd_mount_points

# For example, an existing database: the mounted volume would hide its files, and the HA pair would start an empty database.
- name: Find files that a new volume would hide
  ansible.builtin.find:
    paths: "{{ item.item.mount }}"
    file_type: any
    hidden: true
    excludes: lost+found
  loop: "{{ __drbd_held.results }}"
  loop_control:
    label: "{{ item.item.name }}"
    index_var: __drbd_index
  when: "'drbd' not in item.stdout.split() and __drbd_mount_points.results[__drbd_index].stat.exists"
  register: __drbd_hidden

- name: Refuse to hide existing files
  ansible.builtin.assert:
    that: item.matched | default(0) == 0
    quiet: true
    fail_msg: >-
      {{ item.item.item.mount }} holds {{ item.files | default([]) | map(attribute='path') | map('basename') | sort | join(', ') | truncate(80) }},
      which the new volume {{ item.item.item.name }} would hide. Save the files that you need, remove the package that uses them
      (a later stage installs it again), and move the folder away: see docs/guides/repair-the-ha-pair.md, A node already has a database
  loop: "{{ __drbd_hidden.results }}"
  loop_control:
    label: "{{ item.item.item.name }}"

- name: Wipe volumes that may be erased
  ansible.builtin.command:
    argv: [wipefs, --all, "{{ item.item.disk }}"]
  loop: "{{ __drbd_held.results }}"
  loop_control:
    label: "{{ item.item.name }}"
  when:
    - item.stdout | trim != ''
    - "'drbd' not in item.stdout.split()"
  changed_when: true  # it runs only on a volume with signatures
  tags: [risk_data]

- name: Write DRBD's metadata
  ansible.builtin.command:
    argv: [drbdadm, create-md, --force, "{{ item.item.name }}"]
  loop: "{{ __drbd_held.results }}"
  loop_control:
    label: "{{ item.item.name }}"
  when: "'drbd' not in item.stdout.split()"
  changed_when: true  # it runs only on a volume without metadata
  tags: [risk_data]
