---
# Several agents share a package, or come in that of another one.
__fence_packages: >-
  {{ __fence_missing | map('regex_replace', '^fence_(idrac|ilo3|ilo4|ilo5|imm)$', 'fence_ipmilan')
     | map('regex_replace', '^fence_ilo$', 'fence_ilo2') | map('regex_replace', '^fence_(virt|xvm)$', 'fence-virt')
     | map('regex_replace', '^fence_(.*)$', __fence_package) | map('replace', '_', '-') | unique }}
__fence_agents: "{{ fence_nodes.values() | flatten | map(attribute='agent') | unique }}"
__fence_tools: >-
  {{ __fence_agents_by_tool | default({}) | dict2items | subelements('value') | selectattr('1', 'in', __fence_agents)
     | map(attribute='0.key') | unique }}
