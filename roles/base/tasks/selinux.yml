---
- name: Read SELinux's mode
  b2ct.cloud.query:
    argv: [cat, /sys/fs/selinux/enforce]
  register: __base_selinux_mode
  failed_when: false  # SELinux is disabled or absent

# A system that has run without SELinux lacks its labels, and would not boot while enforcing.
- name: Set the mode where SELinux is enabled
  when: __base_selinux_mode.rc == 0
  block:
    - name: Set SELinux's mode for the next boot
      b2ct.cloud.lineinfile:
        path: /etc/selinux/config
        regexp: ^\s*SELINUX\s*=
        line: SELINUX={{ base_selinux }}

    - name: Set SELinux's current mode
      ansible.builtin.command:
        argv: [setenforce, "{{ base_selinux }}"]
      when: (__base_selinux_mode.stdout == '1') != (base_selinux == 'enforcing')
      changed_when: true  # it runs only for another mode
