---
# Debian 12 has all agents in one package.
__fence_package: fence-agents
__fence_repositories: []
# That package does not depend on the tools that the agents run. This maps each tool's package to the agents that need it.
__fence_agents_by_tool:
  amtterm: [fence_amt]
  gnutls-bin: [fence_ilo, fence_ilo2]
  ipmitool: [fence_idrac, fence_ilo3, fence_ilo4, fence_ilo5, fence_imm, fence_ipmilan, fence_ipmilanplus]
  snmp: [fence_apc_snmp, fence_eaton_snmp, fence_emerson, fence_ibmblade, fence_intelmodular, fence_ipdu, fence_lindypdu, fence_tripplite_snmp]
  telnet: [fence_apc, fence_bladecenter, fence_cdu, fence_drac, fence_drac5, fence_hds_cb, fence_hpblade, fence_ilo_mp, fence_netio,
           fence_raritan, fence_raritan_px3, fence_rsa, fence_rsb, fence_wti]
