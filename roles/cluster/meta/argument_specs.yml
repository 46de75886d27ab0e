---
argument_specs:
  main:
    short_description: Pacemaker cluster with fencing
    description:
      - >-
        Sets up Corosync on one or more networks, and Pacemaker with each member's fence devices. For shared storage, it
        also runs dlm and lvmlockd on all members. The role fails if a fence device does not respond.
    examples: |
      - name: Set up Corosync and Pacemaker with fencing
        hosts: node1:node2
        become: true
        any_errors_fatal: true
        vars:
          cluster_name: cloud
          cluster_members:
            node1: {id: 1, addresses: [192.0.2.21]}
            node2: {id: 2, addresses: [192.0.2.22]}
          cluster_fencing:
            node1:
              - name: fence-node1-1
                agent: fence_ipmilan
                level: 1
                plug: node1
                options: {ip: bmc-node1.example.org, username: fence, lanplus: "1"}
            node2:
              - name: fence-node2-1
                agent: fence_ipmilan
                level: 1
                plug: node2
                options: {ip: bmc-node2.example.org, username: fence, lanplus: "1"}
          cluster_fence_passwords:
            node1: "{{ vault_bmc_password }}"
            node2: "{{ vault_bmc_password }}"
        roles:
          - b2ct.cloud.cluster
    options:
      cluster_name:
        type: str
        description: Cluster name, at most 15 characters. It is stored in GFS2 file systems.
      cluster_members:
        type: dict
        description: >-
          Members by inventory name. Each has an C(id), a number that no other current or former member uses, and
          C(addresses), one per network, the preferred network first.
      cluster_token:
        type: int
        description: Corosync token timeout, the milliseconds after which an unresponsive member counts as lost.
      cluster_arbitrator_address:
        type: str
        description: >-
          Address of the host with corosync-qnetd; empty for no quorum device. Run the role C(qdevice) after this one.
          It can be set, changed or removed only while Corosync is stopped on all members.
      cluster_locks:
        type: bool
        description: Whether to run dlm and lvmlockd on all members.
      cluster_quorum_lost:
        type: str
        choices: [freeze, stop]
        description: >-
          What members do without quorum. Use C(freeze) with a shared file system, which cannot be unmounted without the
          lock manager.
      cluster_fencing:
        type: dict
        description: >-
          Fence devices by member, each with C(name), C(agent), C(level), C(plug) and C(options) without secrets. Lower levels are tried
          first; all devices of one level act together.
      cluster_fence_delay:
        type: int
        description: >-
          In a two-node cluster, seconds that the second member waits before fencing the first when their connection is
          lost. Use 0 if resource priority decides instead.
      cluster_fence_passwords:
        type: dict
        description: Passwords by member, for devices with the C(username) option.
      cluster_fence_timeout:
        type: int
        description: Seconds within which a fence device must power off a member.
      cluster_sbd_disks:
        type: dict
        description: >-
          SBD disks by name, each with C(wwid) and C(paths); empty for no SBD. SBD needs one or three dedicated disks.
          Fence devices with the C(fence_sbd) agent use them.
      cluster_sbd_erase:
        type: dict
        description: >-
          Consent to erase disks for SBD. Maps each disk name to its contents, as printed in the error message.
      cluster_sbd_watchdog:
        type: str
        description: Watchdog device that resets a member whose SBD hangs.
      cluster_sbd_watchdog_module:
        type: str
        description: Watchdog kernel module. If empty, the loaded one is used, or C(softdog) if there is none.
      cluster_sbd_watchdog_timeout:
        type: int
        description: Seconds without disk access after which a member is reset.
      cluster_sbd_msgwait:
        type: int
        description: >-
          Seconds after which a member that was told to reset counts as off; at least twice the watchdog timeout.
      cluster_start_timeout:
        type: int
        description: Seconds within which all resources must start.
      cluster_secure_logging:
        type: bool
        description: Whether to hide the cluster key and passwords in Ansible's output.
