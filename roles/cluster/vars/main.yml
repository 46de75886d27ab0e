---
__cluster_first: "{{ cluster_members.keys() | first }}"
__cluster_key: /etc/corosync/authkey
__cluster_properties: >-
  {{ {'stonith-enabled': true, 'no-quorum-policy': cluster_quorum_lost, 'stonith-timeout': cluster_fence_timeout ~ 's'}
     | combine({'stonith-watchdog-timeout': 0} if cluster_sbd_disks else {}) }}
__cluster_devices: "{{ cluster_fencing.values() | flatten }}"
__cluster_agents: "{{ __cluster_devices | map(attribute='agent') | unique | list }}"
# What all members report about SBD's disks.
__cluster_sbd_all: >-
  {{ ansible_play_hosts | map('extract', hostvars) | selectattr('__cluster_sbd_seen.devices', 'defined')
     | map(attribute='__cluster_sbd_seen') | list }}
__cluster_sbd_runs: >-
  {{ ansible_play_hosts | map('extract', hostvars) | selectattr('__cluster_sbd_seen.running', 'defined')
     | selectattr('__cluster_sbd_seen.running') | map(attribute='inventory_hostname') | list }}
# Seconds for which Corosync waits for the arbitrator's vote: sync_timeout, which corosync-qdevice(8) advises not to change.
__cluster_vote_timeout: "{{ 30 if cluster_arbitrator_address else 0 }}"
# Seconds until a member surely counts as off: Corosync's token timeout and a new membership, the vote, the fence delay, and SBD's msgwait.
__cluster_sbd_delay: "{{ (cluster_token * 22 / 10000) | round(0, 'ceil') | int + __cluster_vote_timeout | int + cluster_fence_delay + cluster_sbd_msgwait }}"
__cluster_watchdog_file: /etc/modules-load.d/b2ct-watchdog.conf
# The agent waits a little longer than SBD's msgwait. Its monitor hangs on a lost disk, so fencing must not queue behind that.
__cluster_sbd_options: >-
  {{ {'devices': __cluster_sbd_seen.devices.values() | join(','), 'power_timeout': (cluster_sbd_msgwait * 1.2) | round(0, 'ceil') | int,
      'pcmk_action_limit': -1}
     if cluster_sbd_disks and __cluster_sbd_seen.devices is defined else {} }}
__cluster_pacemaker_fencing: >-
  {{ cluster_fencing | b2ct.cloud.pacemaker_fencing(cluster_members.keys() | list, cluster_fence_delay, cluster_fence_passwords,
                                                    __cluster_sbd_options) }}
# Over TCP, dlm uses only the first link, and with older kernels it does not start if there are several.
__cluster_wants_sctp: "{{ cluster_locks and cluster_members[inventory_hostname].addresses | length > 1 }}"
# An existing dlm keeps its protocol: with other arguments Pacemaker would restart it, and end all VMs on GFS2.
__cluster_uses_sctp: "{{ __cluster_dlm.stdout is search('sctp') if __cluster_dlm.rc | default(1) == 0 else __cluster_wants_sctp }}"
__cluster_lock_managers:
  - name: locks
    members:
      - name: dlm
        agent: ocf:pacemaker:controld
        # "-s 0" is the agent's default.
        parameters: "{{ {'args': '-s 0 --protocol sctp'} if __cluster_uses_sctp | bool else {} }}"
        operations:
          start: {timeout: 180s}
          stop: {timeout: 180s}
          monitor: {interval: 60s, timeout: 120s, on-fail: fence}
      - name: lvmlockd
        agent: ocf:heartbeat:lvmlockd
        operations:
          start: {timeout: 180s}
          stop: {timeout: 180s}
          monitor: {interval: 60s, timeout: 120s, on-fail: fence}
    clone: {interleave: true}
