---
squid_client_networks: ["{{ cloud_subnet }}"]
# Squid fetches only from the servers that you list.
squid_package_hosts: [deb.debian.org]
squid_cache_size: 2GB

cloud_cache_ports:
  - {name: squid, ports: ["3128"], sources: "{{ squid_client_networks }}"}
