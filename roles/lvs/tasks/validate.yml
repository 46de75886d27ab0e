---
- name: Refuse a director without services, addresses or another director
  ansible.builtin.assert:
    that:
      - lvs_instances | length > 0
      - lvs_services | length > 0
      - lvs_instances | map(attribute='source') | select | length == lvs_instances | length
      - lvs_instances | map(attribute='peer') | select | length == lvs_instances | length
    quiet: true
    fail_msg: >-
      {{ inventory_hostname }} is a director without a service, a network or the other director's address; lvs_instances and
      lvs_services come from the section lvs of site.yml
  when: lvs_director

- name: Refuse a service that cannot work
  ansible.builtin.assert:
    that:
      - item.servers | length > 0
      - item.servers | map(attribute='address') | reject('match', '^[0-9.]+$') | length == 0
      - item.address not in item.servers | map(attribute='address')
      - item.instance in lvs_instances | map(attribute='name')
      - lvs_services | selectattr('mark', 'eq', item.mark) | length == 1
      - item.address in (lvs_instances | selectattr('name', 'eq', item.instance) | first | default({})).addresses | default([])
    quiet: true
    fail_msg: >-
      The service {{ item.name }} at {{ item.address }} cannot work: it needs servers with IPv4 addresses on the network
      {{ item.instance }}, a mark of its own, and its address among those of lvs_instances
  loop: "{{ lvs_services }}"
  loop_control:
    label: "{{ item.name }}"
  when: lvs_director

- name: Check whether the kernel has LVS
  b2ct.cloud.query:
    argv: "{{ ['modprobe', '--dry-run', '--all'] + __lvs_modules }}"
  register: __lvs_modprobe
  failed_when: false  # checked below
  when: lvs_director

- name: Refuse a kernel without LVS
  ansible.builtin.assert:
    that: __lvs_modprobe.rc == 0
    quiet: true
    fail_msg: >-
      The kernel of {{ inventory_hostname }} has no LVS ({{ __lvs_modprobe.stderr | default('modprobe is missing', true) | trim }}): a director is a
      host with its distribution's own kernel; containers and cloud kernels do not have LVS
  when: lvs_director
