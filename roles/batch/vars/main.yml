---
__batch_packages: [slurmctld, slurm-client, munge, nfs-kernel-server]
__batch_accounting_packages: [slurmdbd, mariadb-server-core, mariadb-client-core]
__batch_homes: /srv/batch
__batch_settings:
  ClusterName: b2ct
  SlurmUser: slurm
  StateSaveLocation: /var/lib/slurm/slurmctld
  SlurmdSpoolDir: /var/lib/slurm/slurmd
  SlurmctldPidFile: /run/slurmctld.pid
  SlurmdPidFile: /run/slurmd.pid
  # Workers get this file from the controller, and tell it their addresses.
  SlurmctldParameters: enable_configless,cloud_reg_addrs,idle_on_node_suspend
  SrunPortRange: 60001-61000
  SelectType: select/cons_tres
  SelectTypeParameters: CR_Core_Memory
  ProctrackType: proctrack/cgroup
  TaskPlugin: task/cgroup,task/affinity
  # Also show Slurm nodes that have no VM at present.
  PrivateData: cloud
  # Refuse a job that none of its partitions can run; it would wait for ever. Those of clouds take one node only.
  EnforcePartLimits: ANY
  ReturnToService: 2
  Prolog: /etc/slurm/b2ct-prolog
  ResumeProgram: /usr/local/sbin/b2ct-batch
  SuspendProgram: /usr/local/sbin/b2ct-batch
  ResumeTimeout: "{{ batch_start_minutes * 60 }}"
  SuspendTimeout: 30
  SuspendTime: "{{ batch_idle_minutes * 60 }}"
__batch_share_settings:
  AccountingStorageType: accounting_storage/slurmdbd
  AccountingStorageHost: localhost
  # Without it, Slurm does not count a job that ends before its next calculation of the shares.
  AccountingStorageEnforce: limits
  PriorityType: priority/multifactor
  PriorityWeightFairshare: 100000
  PriorityWeightAge: 1000
__batch_cloud_settings:
  JobSubmitPlugins: lua
  # Workers in other clouds cannot pass a message on to each other.
  TreeWidth: 65533
__batch_cgroup_settings:
  ConstrainCores: "yes"
  ConstrainRAMSpace: "yes"
__batch_caches: "{{ batch_tunnel.caches | default([]) | b2ct.cloud.keep_order(__batch_deployed.relay_ports | default({}), 'address', 'relay') }}"
