---
argument_specs:
  main:
    short_description: Manage the site's OpenNebula objects
    description:
      - Creates and changes clusters, hosts, datastores, networks, images, templates, users, groups, quotas, ACL rules, security groups and hooks.
      - Changes only the objects and attributes listed here, unless opennebula_objects_whole_site is set.
      - An object may list attribute names in secret_attributes, to hide their values in the output.
    examples: |
      # Run the role opennebula_frontend first.
      - name: Register a KVM host and a group
        hosts: control
        become: true
        vars:
          opennebula_objects_hosts:
            - {name: node1, drivers: kvm}
          opennebula_objects_groups:
            - {name: physics}
        roles:
          - b2ct.cloud.opennebula_objects
    options:
      opennebula_objects_here:
        type: bool
        description: Whether this host manages the objects. Only one front-end does.
      opennebula_objects_failover_address:
        type: str
        description: Virtual IP (VIP) of an HA pair. If set, the host that holds the VIP manages the objects.
      opennebula_objects_endpoint:
        type: str
        description: XML-RPC endpoint of oned. It must use HTTPS unless the role runs on the front-end.
      opennebula_objects_auth_file:
        type: path
        description: File on the host with the credentials, as C(user:password).
      opennebula_objects_ca_file:
        type: path
        description: CA certificate file for an HTTPS endpoint. If empty, the system trust store is used.
      opennebula_objects_fenced_hosts:
        type: list
        elements: str
        description: >-
          Hosts that the front-end fences if it cannot monitor them. They are added only once they accept oneadmin's SSH
          key.
      opennebula_objects_host_timeout:
        type: int
        description: Seconds to wait for the next new host to be monitored.
      opennebula_objects_copy_folder:
        type: str
        description: >-
          Front-end directory for temporary image copies, named C(b2ct-image.*). It must be in the datastore's
          C(SAFE_DIRS).
      opennebula_objects_image_timeout:
        type: int
        description: Seconds within which a new image must be ready.
      opennebula_objects_secure_logging:
        type: bool
        description: Whether to hide passwords in Ansible's output.
      opennebula_objects_whole_site:
        type: bool
        description:
          - Whether the lists describe the whole site, as they do with the site.yml inventory.
          - >-
            If so, the role records in OpenNebula what it creates. When an entry is no longer listed, it disables the
            user, or removes the ACL rule, membership or unused address range.
      opennebula_objects_clusters:
        type: list
        elements: dict
        description: Clusters, each with name and attributes.
      opennebula_objects_hosts:
        type: list
        elements: dict
        description: Hosts, each with name, cluster, status, drivers and attributes.
      opennebula_objects_datastores:
        type: list
        elements: dict
        description:
          - Datastores, each with name, type, ds_mad, tm_mad, clusters, owner, group, mode and attributes.
          - With update_tm_mad set to on_create, an existing datastore keeps its transfer driver.
          - With while_unused, it gets tm_mad and driver_attributes only while it and the datastores in change_with hold no images or VMs.
          - The keys only_registered_bridges and excluded_system_drivers are options of the module opennebula_datastore.
      opennebula_objects_security_groups:
        type: list
        elements: dict
        description: Security groups, each with name, description, rules, owner, group, mode and attributes.
      opennebula_objects_networks:
        type: list
        elements: dict
        description:
          - Virtual networks, each with name, vn_mad, bridge, clusters, security_groups, ranges, owner, group, mode and attributes.
          - The role fails if the automatic VLAN ID of a network is in its list reserved_ids.
      opennebula_objects_images:
        type: list
        elements: dict
        description:
          - Images, each with name, datastore, type, format, persistent, owner, group, mode and attributes.
          - >-
            The data comes from one of path (a file on the front-end, or a URL), size (in MB, for a new empty image) or
            file.
          - >-
            The file field is an absolute path on the workstation, and sha256 is its checksum. If OpenNebula does not
            have the image yet, the file is copied to the front-end and imported. It is not needed afterwards.
          - >-
            The cloud_image field is the file's ID in b2ct's catalogue, used in the error message if the file is
            missing.
          - >-
            An image with existing set to true was created by hand, and has only name and owner. The role fails if it is
            missing.
      opennebula_objects_templates:
        type: list
        elements: dict
        description: VM templates, each with name, owner, group, mode, system_drivers and attributes.
      opennebula_objects_groups:
        type: list
        elements: dict
        description: Groups, each with name, admins, may_create, service and attributes.
      opennebula_objects_users:
        type: list
        elements: dict
        description:
          - Users, each with name, groups, auth_driver, enabled and attributes.
          - The default quota does not apply to a user with service set to true.
      opennebula_objects_quotas:
        type: list
        elements: dict
        description: >-
          Quotas, each for a user, a group or all_users, with limits under vm, clusters, datastores, networks and
          images.
      opennebula_objects_default_quota:
        type: dict
        description: >-
          Limits for users who have none of their own. Those that are not listed keep the values of the module
          C(opennebula_default_quota).
        options:
          vm:
            type: dict
            description: Limits such as VMS, CPU and MEMORY.
          each_datastore:
            type: dict
            description: The limits IMAGES and SIZE.
          each_network:
            type: dict
            description: The limit LEASES.
      opennebula_objects_acls:
        type: list
        elements: dict
        description: ACL rules, each with users, resources, which and rights.
      opennebula_objects_hooks:
        type: list
        elements: dict
        description: >-
          Hooks, each with name, type, resource, event, state, lcm_state, call, command, arguments, arguments_stdin, remote and attributes.
          A host hook with consent_hint is created only in a cloud without hosts; see the module C(opennebula_hook).
      opennebula_objects_backup_jobs:
        type: list
        elements: dict
        description: Backup jobs, each with name, datastore, machines, keep, time, days, owner, group, mode and attributes.
      opennebula_objects_user_passwords:
        type: dict
        no_log: true
        description: Passwords by user name, from the vault.
