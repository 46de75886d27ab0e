---
- name: Refuse a size that cannot be read
  ansible.builtin.assert:
    that: __squid_unreadable | length == 0
    quiet: true
    fail_msg: "{{ __squid_unreadable | map('first') | join(', ') }} must be a number of bytes, or a size such as 512MB or 50GB"
  vars:
    __squid_sizes: [squid_cache_size, squid_memory, squid_maximum_object, squid_maximum_object_in_memory]
    __squid_unreadable: >-
      {{ __squid_sizes | zip(query('ansible.builtin.vars', *__squid_sizes) | map('string'))
         | rejectattr(1, 'match', '[0-9]+([.][0-9]+)? ?[KMGT]?B?$') | list }}

- name: Refuse a cache that is open to the world, or to nobody
  ansible.builtin.assert:
    that:
      - squid_client_networks | length > 0
      - __squid_wide | length == 0
    quiet: true
    fail_msg: >-
      {{ 'No client could use the cache: add networks to squid_client_networks'
         if squid_client_networks | length == 0
         else 'An open proxy is abused within hours: ' ~ (__squid_wide | join(', '))
              ~ ' is wider than a site; list only the networks of the clients that use the cache' }}
  vars:
    __squid_named: "{{ squid_client_networks + squid_monitors }}"
    __squid_wide: >-
      {{ (__squid_named | select('in', ['all', 'none', 'localhost', 'manager']) | list)
         + (__squid_named | select('regex', '^[^:]+/([0-9]+)$')
            | select('regex', '/(' ~ (range(__squid_widest_ipv4) | join('|')) ~ ')$') | list)
         + (__squid_named | select('regex', ':.*/([0-9]+)$')
            | select('regex', '/(' ~ (range(__squid_widest_ipv6) | join('|')) ~ ')$') | list) }}

- name: Refuse an empty or invalid list of destination hosts
  ansible.builtin.assert:
    that:
      - __squid_hosts | length > 0
      - __squid_odd | length == 0
    quiet: true
    fail_msg: >-
      {{ 'The cache can fetch from no server: add some to squid_stratum_ones'
         if __squid_hosts | length == 0
         else (__squid_odd | join(', ')) ~ ' is not a host name: write mirror.example.org, or .example.org'
              ~ ' for every host below it' }}
  vars:
    __squid_hosts: >-
      {{ squid_stratum_ones + squid_conditions_servers + squid_image_hosts + squid_package_hosts
         + squid_further_hosts }}
    __squid_odd: >-
      {{ __squid_hosts | reject('regex', '^\.?[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)+$') | list }}

- name: Refuse too few file descriptors
  ansible.builtin.assert:
    that: squid_file_descriptors >= 8192
    quiet: true
    fail_msg: >-
      {{ squid_file_descriptors }} file descriptors are too few for a site;
      set squid_file_descriptors to 8192 or more
