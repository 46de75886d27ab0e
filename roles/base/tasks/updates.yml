---
- name: Keep this node's update window
  ansible.builtin.include_tasks: update_turn.yml
  when:
    - base_updates
    - (base_updates_groups | combine).get(inventory_hostname) == base_updates_turn

- name: Set up the updates of this distribution
  ansible.builtin.include_tasks: "updates_{{ __base_updates_kind }}.yml"
  when: base_updates
