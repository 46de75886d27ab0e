---
- name: Check whether this node has the VIP
  b2ct.cloud.pair_active:
    address: "{{ opennebula_objects_failover_address }}"
  register: __opennebula_objects_address
  when: opennebula_objects_failover_address | length > 0

- name: Set whether OpenNebula runs on this node
  ansible.builtin.set_fact:
    __opennebula_objects_active: >-
      {{ opennebula_objects_here if opennebula_objects_failover_address | length == 0
         else __opennebula_objects_address.active }}

- name: Report if no node of this run can manage the objects
  ansible.builtin.include_tasks: nobody.yml
  when: ansible_play_hosts | map('extract', hostvars, '__opennebula_objects_active') | select | list | length == 0

# A killed run may have left a copy here, even if the other node of an HA pair is active now.
- name: Find leftover copies of image files
  ansible.builtin.find:
    paths: "{{ opennebula_objects_copy_folder }}"
    patterns: b2ct-image.*
    file_type: directory
  register: __opennebula_objects_leftovers

- name: Remove leftover copies of image files
  b2ct.cloud.file:
    path: "{{ item.path }}"
    state: absent
  loop: "{{ __opennebula_objects_leftovers.files }}"
  loop_control:
    label: "{{ item.path }}"

- name: Manage the site's objects in OpenNebula
  when: __opennebula_objects_active | bool
  block:
    - name: Check whether OpenNebula is installed
      ansible.builtin.stat:
        path: "{{ opennebula_objects_auth_file }}"
      register: __opennebula_objects_login

    # In check mode on a new site the front-end is not installed, and there are no objects to compare.
    - name: Report that OpenNebula is not installed yet
      ansible.builtin.debug:
        msg: OpenNebula is not installed yet; the real run creates all objects
      when:
        - ansible_check_mode
        - not __opennebula_objects_login.stat.exists

    # Even without variables, the role sets the default quota. The task for users would hide this error with no_log.
    - name: Require oneadmin's credentials
      ansible.builtin.fail:
        msg: "{{ opennebula_objects_auth_file }} does not exist. Run the role opennebula_frontend first."
      when:
        - not ansible_check_mode
        - not __opennebula_objects_login.stat.exists

    - name: Create and update the objects
      ansible.builtin.include_tasks: objects.yml
      when: __opennebula_objects_login.stat.exists or not ansible_check_mode
