---
# Every variable is described in meta/argument_specs.yml.
squid_flavour: distribution
squid_port: 3128
squid_visible_name: ""
squid_client_networks: []
squid_monitors: []
squid_siblings: []
squid_parent: ""
squid_parent_direct: []
squid_stratum_ones: []
squid_conditions_servers: []
squid_image_hosts: []
squid_package_hosts: []
squid_further_hosts: []
squid_destination_ports: [80, 8000, 8080]
squid_tunnels: false
squid_cache_size: 0
squid_memory: 134217728
squid_maximum_object: 1073741824
squid_maximum_object_in_memory: 131072
squid_file_descriptors: 16384
squid_shutdown_seconds: 5
squid_log_days: 14
