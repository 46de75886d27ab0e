---
# A mistake must show now, and not at the next login.
- name: Open a new connection
  ansible.builtin.meta: reset_connection

# sshd refuses connections while it reloads, which takes seconds on a slow node.
- name: Check that the login works
  ansible.builtin.wait_for_connection:
    timeout: 60
