---
- name: Check whether this machine has the failover address
  b2ct.cloud.pair_active:
    address: "{{ opennebula_objects_failover_address }}"
  register: __opennebula_objects_address
  when: opennebula_objects_failover_address | length > 0

- name: Set whether OpenNebula runs on this machine
  ansible.builtin.set_fact:
    __opennebula_objects_active: >-
      {{ opennebula_objects_here if opennebula_objects_failover_address | length == 0
         else __opennebula_objects_address.active }}

- name: Tell if no machine of this run can manage the objects
  ansible.builtin.include_tasks: nobody.yml
  when: ansible_play_hosts | map('extract', hostvars, '__opennebula_objects_active') | select | list | length == 0

# A run that was killed may have left one here, also if the other node of a pair is active now.
- name: Find leftover copies of image files
  ansible.builtin.find:
    paths: "{{ opennebula_objects_copy_folder }}"
    patterns: b2ct-image.*
    file_type: directory
  register: __opennebula_objects_leftovers

- name: Remove leftover copies of image files
  ansible.builtin.file:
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

    # The task that manages the users hides its errors with no_log.
    - name: Require the login of oneadmin
      ansible.builtin.fail:
        msg: "{{ opennebula_objects_auth_file }} does not exist. Run the role opennebula_frontend first."
      when:
        - not ansible_check_mode
        - not __opennebula_objects_login.stat.exists
        - opennebula_objects_users | length > 0

    - name: Manage OpenNebula's objects
      when: __opennebula_objects_login.stat.exists or not ansible_check_mode
      environment: "{{ __b2ct_debug_environment | default({}) }}"
      module_defaults:
        group/b2ct.cloud.opennebula:
          endpoint: "{{ opennebula_objects_endpoint }}"
          auth_file: "{{ opennebula_objects_auth_file }}"
          ca_file: "{{ opennebula_objects_ca_file or '' }}"
      block:
        - name: Withdraw what the site no longer has
          ansible.builtin.include_tasks: withdraw.yml

        - name: Manage clusters
          ansible.builtin.include_tasks: clusters.yml

        # Before the hosts, so that an interrupted first deployment does not make the cloud look like an existing one.
        - name: Manage the default hooks
          ansible.builtin.import_tasks: default_hooks.yml

        - name: Manage hosts
          ansible.builtin.include_tasks: hosts.yml

        - name: Manage other objects while oned copies its probes to new hosts
          block:
            - name: Manage groups and users
              ansible.builtin.include_tasks: users.yml

            - name: Manage datastores, networks, images and templates
              ansible.builtin.include_tasks: resources.yml
          # The next run would not know which hosts are new.
          always:
            - name: Wait for the hosts
              ansible.builtin.import_tasks: hosts_monitored.yml

        - name: Manage quotas, ACL rules and hooks
          ansible.builtin.include_tasks: rules.yml

        # It enables returning users, who must have their new passwords by then.
        - name: Record what was made
          ansible.builtin.include_tasks: record.yml
          when: __opennebula_objects_failed_entries | length == 0
      # Only now, so that one bad user does not leave the others without their quotas.
      always:
        - name: Report the objects that could not be applied
          ansible.builtin.fail:
            msg: "{{ __opennebula_objects_failed_entries | join('\n') }}"
          when: __opennebula_objects_failed_entries | length > 0
