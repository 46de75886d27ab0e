---
__pair_heartbeat_packages: [heartbeat, cluster-glue, resource-agents]
__pair_heartbeat_program: /usr/libexec/heartbeat/heartbeat
__pair_heartbeat_manager: /usr/share/heartbeat/ResourceManager
__pair_heartbeat_here: "{{ pair_heartbeat_nodes | selectattr('host', 'eq', inventory_hostname) | first | default({}) }}"
__pair_heartbeat_peer: "{{ pair_heartbeat_nodes | rejectattr('host', 'eq', inventory_hostname) | first | default({}) }}"
__pair_heartbeat_is_active: ip -oneline address show to {{ pair_heartbeat_address.split('/')[0] }} | grep --quiet inet
# Heartbeat identifies a group by its first resource.
__pair_heartbeat_key: "drbddisk::{{ (__pair_heartbeat_deployed.pair_volumes | default(pair_heartbeat_volumes))[0].resource | default('') }}"
