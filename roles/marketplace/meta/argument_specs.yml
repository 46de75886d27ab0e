---
argument_specs:
  main:
    short_description: A marketplace in which users publish appliances
    description:
      - >-
        Installs a service that runs alongside oned. It registers the marketplace C(community), and withdraws the
        appliances of banned users. The files are in C(/var/lib/one/marketplace).
      - With C(opennebula_frontend_marketplace), nginx serves them at C(/marketplace/), without a login.
      - To let a group publish, give it C(CREATE) on C(MARKETPLACEAPP) in C(opennebula_objects_acls).
    examples: |
      # Run the role opennebula_frontend, with opennebula_frontend_marketplace, first.
      - name: Offer a marketplace
        hosts: control
        become: true
        vars:
          marketplace_url: https://cloud.example.org
        roles:
          - b2ct.cloud.marketplace
    options:
      marketplace_url:
        type: str
        description: URL of the active front-end, without a path.
      marketplace_size_mib:
        type: int
        description: Maximum size of all appliances together.
      marketplace_keep_free_mib:
        type: int
        description: Free space that publishing must leave on the file system.
