---
- name: Get the name of the units
  b2ct.cloud.query:
    argv: [systemd-escape, --path, "{{ __nfs_client_mount.path }}"]
  register: __nfs_client_escaped

- name: Refuse to hide another file system
  ansible.builtin.fail:
    msg: >-
      {{ __nfs_client_mounted[0][2] }} is mounted at {{ __nfs_client_mounted[0][0] }}, where {{ __nfs_client_mount.source }} belongs.
      Unmount it when nothing uses it, or choose another mount point (see docs/optional/use-nfs-or-ceph.md, Change or remove a mount).
  when: __nfs_client_foreign

- name: Prepare the bare mount point
  when: __nfs_client_there | length == 0
  block:
    # OpenNebula's drivers write .monitor again when they need it.
    - name: Look for files that the mount would hide
      b2ct.cloud.query:
        argv: [sh, -c, 'test ! -e "$0" || find "$0" ! -type d ! -name .monitor -print -quit', "{{ __nfs_client_mount.path }}"]
      register: __nfs_client_hidden

    - name: Refuse to hide files
      ansible.builtin.fail:
        msg: >-
          {{ __nfs_client_mount.source }} would hide {{ __nfs_client_hidden.stdout }}. Move the files to the server first
          (see docs/optional/use-nfs-or-ceph.md, On a running site).
      when: __nfs_client_hidden.stdout | length > 0

    # So oneadmin cannot fill the local disk even if somebody stops the units.
    - name: Close the mount point to all but root
      b2ct.cloud.file:
        path: "{{ __nfs_client_mount.path }}"
        state: directory
        owner: root
        group: root
        mode: "0755"

- name: Write the units
  b2ct.cloud.template:
    src: etc/systemd/system/nfs.{{ item }}.j2
    dest: /etc/systemd/system/{{ __nfs_client_unit }}.{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [automount, mount]
  register: __nfs_client_units

- name: Start the units
  when: not (ansible_check_mode and __nfs_client_units is changed)
  block:
    # systemd cannot put it below a folder that the admin has mounted; there it starts at the next boot.
    - name: Mount the folder whenever it is needed
      b2ct.cloud.systemd_service:
        name: "{{ __nfs_client_unit }}.automount"
        enabled: true
        state: "{{ omit if __nfs_client_mounted else 'started' }}"
        daemon_reload: "{{ __nfs_client_units is changed }}"

    - name: Mount the folder now and at boot
      b2ct.cloud.systemd_service:
        name: "{{ __nfs_client_unit }}.mount"
        enabled: true
        state: started
  rescue:
    - name: Read why it failed
      ansible.builtin.command:
        argv: [journalctl, --boot, --lines=6, --output=cat, --unit, "{{ __nfs_client_unit }}.mount"]
      register: __nfs_client_journal
      changed_when: false  # read-only

    - name: Report that the folder cannot be mounted
      ansible.builtin.fail:
        msg: >-
          {{ __nfs_client_mount.source }} cannot be mounted. Check that the server runs, and exports it to this node.
          {{ __nfs_client_journal.stdout_lines | join(' ') or ansible_failed_result.msg }}
