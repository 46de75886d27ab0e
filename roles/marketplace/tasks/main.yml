---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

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
    # The ACL moves with the volume of an HA pair, whose nodes may have different UIDs for nginx.
    companion_before_start: ["-/usr/bin/setfacl --modify user:{{ __marketplace_nginx_user }}:x /var/lib/one"]
    companion_settings: >-
      {{ {
        'url': marketplace_url,
        'size': marketplace_size_mib | int * 1048576,
        'keep_free': marketplace_keep_free_mib | int * 1048576,
      } }}
