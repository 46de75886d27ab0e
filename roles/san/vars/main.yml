---
__san_first: "{{ san_members | first }}"
__san_frontends: "{{ san_frontends or query('b2ct.cloud.nodes', 'control') }}"
__san_named: "{{ san_luns | combine(san_named_luns) }}"
__san_multipath: "{{ san_transport != 'attached' or __san_named.values() | map(attribute='paths') | max > 1 }}"
# In check mode packages may be missing, and then the disks cannot be inspected.
__san_ready: "{{ not (ansible_check_mode and __san_installed is changed) }}"
__san_type: gfs2
__san_mount_point: [unshare, --mount, sh, -c, "{{ lookup('ansible.builtin.file', 'mount-point.sh') }}", mount-point.sh]
__san_chap:
  - {name: node.session.auth.authmethod, value: CHAP}
  - {name: node.session.auth.username, value: "{{ san_chap_user }}"}
  - {name: node.session.auth.password, value: "{{ san_chap_password }}"}
# With several paths, a failed one must be reported to multipath soon.
__san_iscsid: >-
  {{ [{'name': 'node.startup', 'value': 'automatic'}, {'name': 'node.session.timeo.replacement_timeout', 'value': '15'}]
     + (__san_chap if san_chap_user else []) }}
# Settings that multipath.conf does not take for a single LUN.
__san_overrides: [path_checker, detect_prio, detect_checker, detect_pgpolicy, fast_io_fail_tmo, dev_loss_tmo, eh_deadline]
# Settings that multipath ignores for an array with ALUA unless their autodetection is off.
__san_detections: {prio: detect_prio, path_checker: detect_checker, path_grouping_policy: detect_pgpolicy}
# The shared volume starts after the lock managers, and stops before them.
__san_resources:
  - name: shared
    members:
      - name: shared-volume
        agent: ocf:heartbeat:LVM-activate
        parameters:
          vgname: "{{ san_volume_group }}"
          lvname: "{{ san_filesystem }}"
          vg_access_mode: lvmlockd
          activation_mode: shared
        operations:
          start: {timeout: 180s}
          stop: {timeout: 180s}
          monitor: {interval: 60s, timeout: 120s}
      - name: shared-files
        agent: ocf:heartbeat:Filesystem
        parameters:
          device: "/dev/{{ san_volume_group }}/{{ san_filesystem }}"
          directory: "{{ san_mount }}"
          fstype: gfs2
          # With other options Pacemaker would mount it again, and end the VMs on it.
          options: >-
            {{ __san_configured.stdout | default('') | regex_findall('(?s)id="shared-files".*?value="(noatime[^"]*)"')
               | first | default(__san_mount_options) }}
          run_fsck: "no"
        operations:
          start: {timeout: 180s}
          stop: {timeout: 180s}
          monitor: {interval: 30s, timeout: "{{ 120 + san_recovery_time }}s", on-fail: fence}
    # A new member has no disk and no journal yet. It mounts the file system after a run with all members has added both.
    clone: {interleave: true, clone-max: "{{ san_members | length }}"}
