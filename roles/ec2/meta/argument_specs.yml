---
argument_specs:
  main:
    short_description: EC2 API for HTCondor, boto3 and other clients
    description:
      - Installs a gateway that runs alongside oned, and calls it as the user who signed the request.
      - With C(opennebula_frontend_ec2), nginx serves it at C(/ec2/).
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
        description: Users whose images and templates are offered, besides a user's own.
      ec2_endpoint:
        type: str
        description: URL of the OpenNebula XML-RPC API.
      ec2_secure_logging:
        type: bool
        description: Whether to hide secrets in Ansible's output.
