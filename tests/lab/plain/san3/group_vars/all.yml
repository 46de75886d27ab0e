---
cluster_name: san3
cluster_members:
  node1: {id: 21, addresses: [10.77.0.21, 10.78.0.21]}
  node2: {id: 22, addresses: [10.77.0.22, 10.78.0.22]}
  node3: {id: 23, addresses: [10.77.0.23, 10.78.0.23]}
cluster_fencing:
  node1: [{name: fence-node1-1, agent: fence_b2ctlab, level: 1, plug: node1, options: {}}]
  node2: [{name: fence-node2-1, agent: fence_b2ctlab, level: 1, plug: node2, options: {}}]
  node3: [{name: fence-node3-1, agent: fence_b2ctlab, level: 1, plug: node3, options: {}}]
san_members: [node1, node2, node3]
san_cluster: san3
san_luns:
  lun0: {wwid: "350000b2c70000001", paths: 2}
san_size: 1073741824
san_journals: 3
san_journal_size: 33554432
