---
argument_specs:
  main:
    short_description: Squid cache for CVMFS, Frontier, images and packages
    description:
      - Installs Squid as a proxy that only the site's networks can use, and only to reach the listed hosts.
      - The disk cache size is limited by its partition; a larger size is refused before anything is changed.
    examples: |
      - name: Cache packages and CVMFS
        hosts: cache
        become: true
        vars:
          squid_client_networks: [192.0.2.0/24]
          squid_package_hosts: [deb.debian.org]
          squid_stratum_ones: [cvmfs-stratum-one.cern.ch]
          squid_cache_size: 50GB
        roles:
          - b2ct.cloud.squid
    options:
      squid_flavour:
        type: str
        choices: [distribution, frontier]
        description: The distribution's Squid, or frontier-squid (EL only; its repository must already be configured).
      squid_port:
        type: int
        description: TCP port of the cache.
      squid_visible_name:
        type: str
        description: Host name that Squid reports in headers and error pages; the inventory name if empty.
      squid_client_networks:
        type: list
        elements: str
        description: Networks that may use the cache. At least one is required; overly broad networks are refused.
      squid_monitors:
        type: list
        elements: str
        description: Addresses or networks that may read SNMP (UDP 3401), besides the host itself.
      squid_siblings:
        type: list
        elements: str
        description: >-
          Addresses of the site's other caches, which Squid queries (ICP, UDP 3130) before fetching from a remote
          server.
      squid_parent:
        type: str
        description: Address and port of a parent HTTP proxy for external servers; empty for none.
      squid_parent_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets that bypass the parent proxy.
      squid_stratum_ones:
        type: list
        elements: str
        description: CVMFS stratum-1 servers; a name with a leading dot matches the whole domain.
      squid_conditions_servers:
        type: list
        elements: str
        description: Hosts of the experiment's conditions database.
      squid_image_hosts:
        type: list
        elements: str
        description: Servers of VM images.
      squid_package_hosts:
        type: list
        elements: str
        description: Package repository servers.
      squid_further_hosts:
        type: list
        elements: str
        description: Additional hosts that clients may fetch from.
      squid_destination_ports:
        type: list
        elements: int
        description: TCP ports that clients may fetch from.
      squid_tunnels:
        type: bool
        description: Whether clients may open TLS tunnels to port 443 of image, package and additional hosts. This traffic is not cached.
      squid_cache_size:
        type: raw
        description: Disk cache size in bytes, or with a unit as in V(50GB), where 1 GB is 1024 MB; 0 uses 50 GB, or less if the partition is too small.
      squid_memory:
        type: raw
        description: Memory for cached objects, in bytes or as in V(256MB), in addition to what Squid itself needs.
      squid_maximum_object:
        type: raw
        description: Maximum size, in bytes or as in V(1MB), of an object in the disk cache.
      squid_maximum_object_in_memory:
        type: raw
        description: Maximum size, in bytes or as in V(1MB), of an object in the memory cache.
      squid_file_descriptors:
        type: int
        description: Maximum number of open files and connections; at least 8192.
      squid_shutdown_seconds:
        type: int
        description: Seconds that Squid waits for its clients when stopping.
      squid_log_days:
        type: int
        description: Days for which logs are kept.
