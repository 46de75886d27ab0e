---
- name: Refuse a cluster without fencing
  ansible.builtin.assert:
    that:
      - cluster_name is match('^[a-z][a-z0-9-]{0,14}$')
      - inventory_hostname in cluster_members
      - __cluster_unfenced | length == 0
    quiet: true
    fail_msg: >-
      {{ ('no fencing is configured for ' ~ __cluster_unfenced | join(', ') ~ ': when such a member fails, its storage stays locked or'
          ~ ' is written by two members; add fence: to the node in site.yml, or set cluster_fencing') if __cluster_unfenced
         else 'cluster_name must have at most 15 characters, and cluster_members must contain this host' }}
  vars:
    __cluster_unfenced: "{{ cluster_members.keys() | reject('in', cluster_fencing) | list }}"

- name: Refuse SBD settings that would fence too early, or not at all
  ansible.builtin.assert:
    that:
      - (cluster_sbd_disks | length) in [0, 1, 3]
      - cluster_sbd_disks | length == 0 or cluster_sbd_msgwait >= 2 * cluster_sbd_watchdog_timeout
      - cluster_sbd_disks | length == 0 or cluster_fence_timeout * 5 > cluster_sbd_msgwait * 6
      - cluster_sbd_disks | length > 0 or 'fence_sbd' not in __cluster_agents
    quiet: true
    fail_msg: >-
      SBD needs one disk or three, an msgwait of at least twice the watchdog's timeout, and a fence timeout of more than 1.2 times msgwait; there are
      {{ cluster_sbd_disks | length }} disks, and the times are {{ cluster_sbd_watchdog_timeout }}, {{ cluster_sbd_msgwait }} and {{ cluster_fence_timeout }} s

- name: Refuse a watchdog timeout that is shorter than the arbitrator's vote can take
  ansible.builtin.assert:
    that: cluster_sbd_watchdog_timeout >= __cluster_vote_timeout | int
    quiet: true
    fail_msg: The arbitrator's vote can take {{ __cluster_vote_timeout }} s; set cluster_sbd_watchdog_timeout to at least that
  when: cluster_sbd_disks | length > 0
