---
# If only the other hosts got a new VLAN tag or MTU, they would be cut off from the cluster members.
- name: Discard the change that the members have refused
  b2ct.cloud.file:
    path: /var/lib/b2ct/network/pending
    state: absent

- name: Report the members' refusal
  ansible.builtin.fail:
    msg: >-
      A cluster member has refused its network change, so this host's network was not changed either.
      See docs/guides/configure-networks.md, Change a cluster link
