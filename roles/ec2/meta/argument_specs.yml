---
argument_specs:
  main:
    short_description: EC2 API for HTCondor, boto3 and other clients
    description:
      - Installs a gateway that runs alongside oned, and calls it as the user who signed the request.
      - With C(opennebula_frontend_ec2), nginx serves it at C(/ec2/).
    examples: |
      # Run the role opennebula_frontend, with opennebula_frontend_ec2 and opennebula_frontend_workers, first.
      - name: Offer the EC2 API
        hosts: control
        become: true
        vars:
          ec2_users: [ada]
          ec2_secrets:
            ada: "{{ vault_ada_ec2_secret }}"
          ec2_passwords:
            ada: "{{ vault_ada_password }}"
        roles:
          - b2ct.cloud.ec2
    options:
      ec2_users:
        type: list
        elements: str
        description: OpenNebula users; each name is also an access key.
      ec2_secrets:
        type: dict
        no_log: true
        description: The secret key of each user.
      ec2_passwords:
        type: dict
        no_log: true
        description: These users' OpenNebula passwords. Other users' passwords are not written to the node.
      ec2_owners:
        type: list
        elements: str
        description: Users all of whose images and templates are offered, besides a user's own. List only admins.
      ec2_objects:
        type: dict
        description: Further offered objects. The keys C(image) and C(template) each map a name to its owner.
      ec2_endpoint:
        type: str
        description: URL of the OpenNebula XML-RPC API.
      ec2_secure_logging:
        type: bool
        description: Whether to hide secrets in Ansible's output.
