---
# An unreachable member drops out of the play here, where that does not abort the play for the others.
- name: Connect to the members
  ansible.builtin.ping:

- name: Check whether the members outside this run answer
  b2ct.cloud.peer:
  delegate_to: "{{ item }}"
  loop: "{{ cluster_members.keys() | reject('in', ansible_play_hosts) | list }}"
  register: __cluster_asked

# The other members can neither coordinate a change with an unreachable member nor know whether it uses a disk.
- name: Record the unreachable members
  ansible.builtin.set_fact:
    cluster_silent: "{{ __cluster_asked.results | rejectattr('answers') | map(attribute='item') | list }}"

- name: Leave the cluster as it is while a member does not answer
  ansible.builtin.debug:
    msg: |-
      {% for member in cluster_silent %}
      {{ member }}: the cluster and its shared disks are left as they are until this member answers
      {% endfor %}
  when: cluster_silent | length > 0
  tags: [unfinished]
