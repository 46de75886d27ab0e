---
__nfs_client_program: /usr/libexec/b2ct/nfs-probe
# A program that uses a mounted folder waits for ever if the server is away.
__nfs_client_probe: [timeout, --signal=KILL, "{{ (2 * nfs_client_timeout) | string }}", "{{ __nfs_client_program }}", "{{ nfs_client_owner | string }}"]
__nfs_client_datastores: "{{ nfs_client_mounts | selectattr('datastore', 'defined') | selectattr('datastore') | list }}"
# For the mount of the loop: its units' name, and the lines TARGET FSTYPE SOURCE of what is mounted at or below its path.
__nfs_client_unit: "{{ __nfs_client_escaped.stdout }}"
__nfs_client_there: "{{ __nfs_client_listed.stdout_lines | select('match', __nfs_client_mount.path | regex_escape ~ '[ /]') | map('split') | list }}"
__nfs_client_mounted: "{{ __nfs_client_there | rejectattr('1', 'eq', 'autofs') | list }}"
# The first such line is the folder itself; NFS 4 mounts further file systems of the server below it.
__nfs_client_foreign: >-
  {{ __nfs_client_mounted | length > 0
     and [__nfs_client_mounted[0][0], __nfs_client_mounted[0][2]] != [__nfs_client_mount.path, __nfs_client_mount.source] }}
