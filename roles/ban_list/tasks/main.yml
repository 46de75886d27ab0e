---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Set up the program that applies the list
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: ban-list
    companion_title: Ban the users who are on a list
    # One expression: before ansible-core 2.19, a number in a template of its own becomes a string.
    companion_settings: >-
      {{ {
        'url': ban_list_url,
        'max_age_days': ban_list_max_age_days | int,
        'proxy': ban_list_proxy,
        'users': ban_list_users,
        'subjects': ban_list_subjects,
      } }}
