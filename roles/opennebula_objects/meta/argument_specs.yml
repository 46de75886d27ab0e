---
argument_specs:
  main:
    short_description: The site's objects in OpenNebula
    description:
      - Creates and changes clusters, hosts, datastores, networks, images, templates, users, groups, quotas, ACL rules, security groups and hooks.
      - Changes only the objects and attributes that are listed here, except with opennebula_objects_whole_site.
      - Beside its attributes, an object may list in secret_attributes the keys whose values the output must not show.
    options:
      opennebula_objects_here:
        type: bool
        description: Whether this host manages the objects. Of several front-ends only one does.
      opennebula_objects_failover_address:
        type: str
        description: Service address of a failover pair. When set, the host that has this address manages the objects.
      opennebula_objects_endpoint:
        type: str
        description: XML-RPC endpoint of oned. From another machine than the front-end it must be https.
      opennebula_objects_auth_file:
        type: path
        description: File on the host with the login, as C(user:password).
      opennebula_objects_ca_file:
        type: path
        description: File with the CA certificates for an https endpoint; the system's trust store if empty.
      opennebula_objects_fenced_hosts:
        type: list
        elements: str
        description: Hosts that the front-end switches off if it cannot monitor them. They are added only once they accept oneadmin's key.
      opennebula_objects_host_timeout:
        type: int
        description: Seconds to wait until the next of the new hosts is monitored.
      opennebula_objects_copy_folder:
        type: str
        description: Folder of the front-end for the copies of image files, which are named C(b2ct-image.*). It must be in the datastore's C(SAFE_DIRS).
      opennebula_objects_image_timeout:
        type: int
        description: Seconds within which a new image must be ready.
      opennebula_objects_secure_logging:
        type: bool
        description: Whether to hide passwords in Ansible's output.
      opennebula_objects_whole_site:
        type: bool
        description:
          - Whether the lists are all that the site has, as with the inventory of site.yml.
          - Then the role records in OpenNebula what it makes. When that is no longer listed, it disables a user, and removes an ACL rule, a membership or an
            unused address range.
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
      opennebula_objects_security_groups:
        type: list
        elements: dict
        description: Security groups, each with name, description, rules, owner, group, mode and attributes.
      opennebula_objects_networks:
        type: list
        elements: dict
        description: Virtual networks, each with name, vn_mad, bridge, clusters, security_groups, ranges, owner, group, mode and attributes.
      opennebula_objects_images:
        type: list
        elements: dict
        description:
          - Images, each with name, datastore, type, format, persistent, owner, group, mode and attributes.
          - The data come from one of path (file on the front-end or web address), size (MB, of a new empty image) and file.
          - The value file is the absolute path of a file on the workstation, and sha256 its SHA256. It is copied to the front-end and imported if OpenNebula
            does not have the image yet, and is not needed afterwards.
          - The value cloud_image names the file in the catalogue of b2ct, for the message if the file is missing.
          - An image whose value existing is true was made by hand, and has only name and owner. The role fails if it is not there.
      opennebula_objects_templates:
        type: list
        elements: dict
        description: Templates of virtual machines, each with name, owner, group, mode and attributes.
      opennebula_objects_groups:
        type: list
        elements: dict
        description: Groups, each with name, admins and attributes.
      opennebula_objects_users:
        type: list
        elements: dict
        description: Users, each with name, groups, auth_driver, enabled and attributes.
      opennebula_objects_quotas:
        type: list
        elements: dict
        description: Limits, each of a user, a group or all_users, by vm, clusters, datastores, networks and images.
      opennebula_objects_acls:
        type: list
        elements: dict
        description: ACL rules, each with users, resources, which and rights.
      opennebula_objects_hooks:
        type: list
        elements: dict
        description: Hooks, each with name, type, resource, event, state, lcm_state, call, command, arguments, arguments_stdin, remote and attributes.
      opennebula_objects_backup_jobs:
        type: list
        elements: dict
        description: Backup jobs, each with name, datastore, machines, keep, time, days, owner, group, mode and attributes.
      opennebula_objects_user_passwords:
        type: dict
        no_log: true
        description: Passwords of the users by name, from the vault.
