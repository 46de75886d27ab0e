---
- name: Refuse retired variables
  ansible.builtin.fail:
    msg: "{{ query('b2ct.cloud.retired_variables') }}"
  when: query('b2ct.cloud.retired_variables') | length > 0
  tags: [variables]

- name: Check the variables
  b2ct.cloud.check_variables:
    role: pair_heartbeat
  tags: [variables]

- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Refuse a system without Heartbeat
  ansible.builtin.assert:
    that: ansible_facts['os_family'] == 'Debian'
    quiet: true
    fail_msg: "Heartbeat is not packaged for {{ ansible_facts['distribution'] }}; use pacemaker (site.yml, ha: engine; or the role pair_pacemaker)"

- name: List the network interfaces
  ansible.builtin.find:
    paths: [/sys/class/net]
    file_type: link
  register: __pair_heartbeat_interfaces

# The role network finds a NIC by its MAC address, whatever its name. In check mode it has not made its bonds yet.
- name: Refuse a link whose interface is missing
  ansible.builtin.assert:
    that: __pair_heartbeat_missing | length == 0 or ansible_check_mode
    quiet: true
    fail_msg: >-
      Heartbeat needs the interface {{ __pair_heartbeat_missing | join(' and ') }}, but this node has
      {{ __pair_heartbeat_names | join(', ') }}; give the NICs in site.yml the names that they have here (pair_heartbeat_links)
  vars:
    __pair_heartbeat_names: "{{ __pair_heartbeat_interfaces.files | map(attribute='path') | map('basename') | sort }}"
    __pair_heartbeat_missing: "{{ pair_heartbeat_links | map(attribute='interface') | difference(__pair_heartbeat_names) }}"

- name: Check whether the other node has a fence device
  b2ct.cloud.stat:
    path: /etc/b2ct/fence/{{ __pair_heartbeat_peer.host }}.json
  register: __pair_heartbeat_fence

- name: Refuse an HA pair whose nodes cannot fence each other
  ansible.builtin.assert:
    that: __pair_heartbeat_fence.stat.exists or ansible_check_mode
    quiet: true
    fail_msg: >-
      /etc/b2ct/fence/{{ __pair_heartbeat_peer.host }}.json is missing: without fencing both nodes could write at the same time; add fence:
      to {{ __pair_heartbeat_peer.host }} in site.yml (fence_nodes), and run the role fence first

- name: Require the package drbd-utils
  ansible.builtin.wait_for:
    path: /usr/sbin/drbdadm
    timeout: 3
    msg: The package drbd-utils is not installed. Run the role drbd first.
  when: not ansible_check_mode
