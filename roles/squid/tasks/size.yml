---
# df prints a line for each folder that exists, and an error for those that squid's package will create. The first line is
# therefore the partition of the cache.
- name: Measure the partition of the cache
  b2ct.cloud.query:
    argv: >-
      {{ ['df', '--block-size=1', '--output=size,target', __squid_chosen.cache, __squid_chosen.cache | dirname,
          '/var', '/'] }}
  environment:
    LC_ALL: C
  register: __squid_df
  failed_when: __squid_df.stdout_lines | length < 2

- name: Refuse a cache that the partition cannot hold
  ansible.builtin.assert:
    that:
      - __squid_size | int <= __squid_most | int
      - __squid_size | int >= __squid_least_cache_size
    quiet: true
    fail_msg: >-
      A disk cache of {{ __squid_size | int | human_readable }} is not possible on {{ inventory_hostname }}:
      {{ __squid_mount }} has {{ __squid_partition | int | human_readable }}, of which the cache may use
      {{ __squid_percent }} %, that is {{ __squid_most | int | human_readable }}, and less than
      {{ __squid_least_cache_size | human_readable }} is too small to help. Mount a larger volume at
      {{ __squid_chosen.cache }}, or write another size (squid_cache_size, or squid: size: in site.yml)
