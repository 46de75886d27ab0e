---
# Written by tools/old-names: change b2ct/compat/old_names.py.
- name: Run the role under its new name
  ansible.builtin.import_role:
    name: b2ct.cloud.pair_heartbeat
