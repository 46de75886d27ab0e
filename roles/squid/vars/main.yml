---
__squid_chosen: "{{ __squid_flavours[squid_flavour] }}"
# Check mode does not install it.
__squid_installed: "{{ not ansible_check_mode or __squid_program.stat.exists }}"
# Share of the partition that the cache may use: the rest is for squid's index and the file system. The share is smaller when
# the operating system is on the same partition.
__squid_share_percent: 80
__squid_system_share_percent: 50
__squid_system_mounts: [/, /var, /var/spool, /var/cache]
__squid_default_cache_size: 50000000000
__squid_least_cache_size: 1073741824
# Sizes in bytes, from the answer of df in size.yml.
__squid_partition: "{{ __squid_df.stdout_lines[1].split(none, 1)[0] }}"
__squid_mount: "{{ __squid_df.stdout_lines[1].split(none, 1)[1] }}"
__squid_percent: "{{ __squid_system_share_percent if __squid_mount in __squid_system_mounts else __squid_share_percent }}"
__squid_most: "{{ __squid_partition | int * __squid_percent | int // 100 }}"
__squid_size: "{{ squid_cache_size | human_to_bytes or [__squid_default_cache_size, __squid_most | int] | min }}"
__squid_icp_port: 3130
__squid_snmp_port: 3401
# Shorter prefixes are wider than any site.
__squid_widest_ipv4: 8
__squid_widest_ipv6: 24
