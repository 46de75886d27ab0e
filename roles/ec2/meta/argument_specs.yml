---
argument_specs:
  main:
    short_description: An EC2 interface for HTCondor, boto3 and other clients
    description:
      - Installs a gateway that runs together with oned, and calls it as the user who has signed a request.
      - With C(opennebula_frontend_ec2), nginx offers it at C(/ec2/).
    options:
      ec2_users:
        type: list
        elements: str
        description: Users of OpenNebula; each name is also an access key.
      ec2_secrets:
        type: dict
        no_log: true
        description: The secret key of each user.
      ec2_passwords:
        type: dict
        no_log: true
        description: Their passwords in OpenNebula. Those of other users are not written to the node.
      ec2_owners:
        type: list
        elements: str
        description: Users whose images and templates are offered, besides a user's own.
      ec2_endpoint:
        type: str
        description: Address of OpenNebula's XML-RPC interface.
      ec2_secure_logging:
        type: bool
        description: Hide the secrets from Ansible's output.
