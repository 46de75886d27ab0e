---
# Two members lose each other if one interrupts the first link while the other interrupts the second.
- name: Refuse to interrupt different links of a cluster at once
  when: __network_lost_peers | length > 0
  vars:
    __network_lost_peers: >-
      {{ ansible_play_batch | map('extract', hostvars) | selectattr('__network_staged', 'defined')
         | map(attribute='__network_staged.cut_addresses', default=[]) | flatten
         | intersect(__network_staged.needed_addresses) }}
  block:
    - name: Discard the prepared change
      b2ct.cloud.file:
        path: /var/lib/b2ct/network/pending
        state: absent

    - name: Report the conflicting changes
      ansible.builtin.fail:
        msg: >-
          The change would interrupt the cluster link of {{ __network_staged.cut_addresses | join(', ') }} while another
          member interrupts that of {{ __network_lost_peers | join(', ') }}. This host's network was not changed.
          Deploy one node at a time; see docs/guides/configure-networks.md, Change a cluster link
