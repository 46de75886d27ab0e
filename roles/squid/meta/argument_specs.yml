---
argument_specs:
  main:
    short_description: The site's cache for CVMFS, Frontier, images and packages
    description:
      - Installs squid as a proxy that only the site's networks can use, and only for the listed hosts.
      - The size of the disk cache follows from its partition; a larger size is refused before anything is changed.
    options:
      squid_flavour:
        type: str
        choices: [distribution, frontier]
        description: The distribution's squid, or frontier-squid (EL only; its repository must be configured already).
      squid_port:
        type: int
        description: TCP port of the cache.
      squid_visible_name:
        type: str
        description: Host name that squid reports in headers and error pages; the inventory name if empty.
      squid_client_networks:
        type: list
        elements: str
        description: Networks that may use the cache. At least one is required; networks that are too wide are refused.
      squid_monitors:
        type: list
        elements: str
        description: Addresses or networks that may read SNMP (UDP 3401), besides the host itself.
      squid_siblings:
        type: list
        elements: str
        description: Addresses of the site's other caches, which squid queries (ICP, UDP 3130) before it fetches from a remote server.
      squid_parent:
        type: str
        description: Address of an HTTP proxy, with its port, through which the cache reaches servers outside; none if empty.
      squid_parent_direct:
        type: list
        elements: str
        description: Domains, hosts and subnets that the cache reaches without that proxy.
      squid_stratum_ones:
        type: list
        elements: str
        description: Hosts of CVMFS repositories; a name with a leading dot matches all hosts of that domain.
      squid_conditions_servers:
        type: list
        elements: str
        description: Hosts of the experiment's conditions database.
      squid_image_hosts:
        type: list
        elements: str
        description: Hosts of images for virtual machines.
      squid_package_hosts:
        type: list
        elements: str
        description: Hosts of package repositories.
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
        type: int
        description: Size of the disk cache in bytes; 0 takes 50 GB, or what the partition allows if that is less.
      squid_memory:
        type: int
        description: Memory for cached objects in bytes, in addition to what squid itself needs.
      squid_maximum_object:
        type: int
        description: Maximum size in bytes of an object in the disk cache.
      squid_maximum_object_in_memory:
        type: int
        description: Maximum size in bytes of an object in the memory cache.
      squid_file_descriptors:
        type: int
        description: Maximum number of open files and connections; at least 8192.
      squid_shutdown_seconds:
        type: int
        description: Seconds that squid waits for its clients when it stops.
      squid_log_days:
        type: int
        description: Days for which logs are kept.
