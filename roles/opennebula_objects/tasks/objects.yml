---
- name: Manage OpenNebula's objects
  environment: "{{ __b2ct_debug_environment | default({}) }}"
  module_defaults:
    group/b2ct.cloud.opennebula:
      endpoint: "{{ opennebula_objects_endpoint }}"
      auth_file: "{{ opennebula_objects_auth_file }}"
      ca_file: "{{ opennebula_objects_ca_file or '' }}"
  block:
    - name: Withdraw what the site no longer has
      ansible.builtin.import_tasks: withdraw.yml

    - name: Manage clusters
      ansible.builtin.import_tasks: clusters.yml

    # Before the hosts, so that an interrupted first deployment does not make the cloud look like an existing one.
    - name: Manage the default hooks
      ansible.builtin.import_tasks: default_hooks.yml

    - name: Manage hosts
      ansible.builtin.import_tasks: hosts.yml

    - name: Manage other objects while oned copies its probes to new hosts
      block:
        - name: Manage groups and users
          ansible.builtin.import_tasks: users.yml

        - name: Manage datastores, networks, images and templates
          ansible.builtin.import_tasks: resources.yml
      # Wait even after a failure: the next run would not know which hosts are new.
      always:
        - name: Wait for the hosts
          ansible.builtin.import_tasks: hosts_monitored.yml

    - name: Manage quotas, ACL rules and hooks
      ansible.builtin.import_tasks: rules.yml

    # This re-enables returning users, so their new passwords must already be set.
    - name: Record what was made
      ansible.builtin.import_tasks: record.yml
      when: __opennebula_objects_failed_entries | length == 0
  # Report failures only at the end, so that one invalid user does not leave the others without their quotas.
  always:
    - name: Report the objects that could not be applied
      ansible.builtin.fail:
        msg: "{{ __opennebula_objects_failed_entries | join('\n') }}"
      when: __opennebula_objects_failed_entries | length > 0
