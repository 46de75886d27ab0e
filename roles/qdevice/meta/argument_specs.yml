---
argument_specs:
  main:
    short_description: Corosync quorum device with TLS
    description:
      - >-
        Runs corosync-qnetd on an arbitrator, and corosync-qdevice on the members of a cluster. Each member gets its own
        client certificate from the arbitrator. The role fails if a member does not get the arbitrator's vote.
      - >-
        Run the role C(cluster) first, with C(cluster_arbitrator_address). The members must reach TCP port 5403 at that
        address.
    examples: |
      - name: Give the cluster the vote of an arbitrator
        hosts: node1:node2:control1
        become: true
        vars:
          qdevice_cluster: cloud
          qdevice_arbitrator: control1
        roles:
          - b2ct.cloud.qdevice
    options:
      qdevice_cluster:
        type: str
        description: Cluster name, as in C(cluster_name).
      qdevice_arbitrator:
        type: str
        description: Inventory name of the arbitrator. All other hosts of the play are members.
