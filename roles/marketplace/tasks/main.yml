---
- name: Check the requirements
  ansible.builtin.import_tasks: validate.yml

- name: Prepare the folder of the appliances
  ansible.builtin.import_tasks: folder.yml

- name: Set up the program that offers and withdraws appliances
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: marketplace
    companion_title: Offer and withdraw users' appliances
    companion_settings: >-
      {{ {
        'url': marketplace_url,
        'size': marketplace_size_mib | int * 1048576,
        'keep_free': marketplace_keep_free_mib | int * 1048576,
      } }}
