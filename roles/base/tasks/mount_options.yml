---
- name: Read the options in fstab of {{ __base_mount.key }}
  b2ct.cloud.query:
    argv: [findmnt, --fstab, --tab-file, "{{ __base_fstab }}", --noheadings, --output, OPTIONS, --mountpoint, "{{ __base_mount.key }}"]
  register: __base_mounted
  failed_when: false  # a server that b2ct has not installed may lack the volume; b2ct verify reports that

- name: Add the missing options
  vars:
    __base_missing: "{{ __base_mount.value | reject('in', __base_mounted.stdout.split(',')) | join(',') }}"
  when: __base_mounted.rc == 0 and __base_missing | length > 0
  block:
    # Remount before editing fstab: a mistyped option in fstab would break the next boot.
    - name: Mount with the new options {{ __base_mount.key }}
      ansible.builtin.command:
        argv: [mount, --options, "remount,{{ __base_missing }}", "{{ __base_mount.key }}"]
      changed_when: true  # it runs only if options are missing

    - name: Write the options to fstab
      ansible.builtin.replace:
        path: "{{ __base_fstab }}"
        regexp: '^([^#\s]\S*[ \t]+{{ __base_mount.key | regex_escape }}[ \t]+\S+[ \t]+\S+)'
        replace: '\1,{{ __base_missing }}'
