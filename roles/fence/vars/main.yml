---
# The agents whose package is not named after them, as in fence-agents.spec.in. The value is the name that the package has instead.
__fence_packaged_as:
  fence_epsr2: fence_eps
  fence_evacuate: fence_compute
  fence_idrac: fence_ipmilan
  fence_ilo: fence_ilo2
  fence_ilo3: fence_ipmilan
  fence_ilo3_ssh: fence_ilo_ssh
  fence_ilo4: fence_ipmilan
  fence_ilo4_ssh: fence_ilo_ssh
  fence_ilo5: fence_ipmilan
  fence_ilo5_ssh: fence_ilo_ssh
  fence_imm: fence_ipmilan
  fence_ipmilanplus: fence_ipmilan
  fence_lindypdu: fence_lindy_pdu
  fence_tripplite_snmp: fence_apc_snmp
  fence_virt: fence-virt
  fence_xvm: fence-virt
  fence_zvmip: fence_zvm
__fence_packages: >-
  {{ (__fence_missing | reject('in', __fence_packaged_as) | list
      + __fence_missing | select('in', __fence_packaged_as) | map('extract', __fence_packaged_as) | list)
     | map('regex_replace', '^fence_(.*)$', __fence_package) | map('replace', '_', '-') | unique }}
__fence_agents: "{{ fence_nodes.values() | flatten | map(attribute='agent') | unique }}"
__fence_tools: >-
  {{ __fence_agents_by_tool | default({}) | dict2items | subelements('value') | selectattr('1', 'in', __fence_agents)
     | map(attribute='0.key') | unique }}
