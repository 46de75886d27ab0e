---
argument_specs:
  main:
    short_description: A program of b2ct that runs together with oned
    description:
      - Installs it with its settings and its unit, and waits for its first round. The roles C(ec2), C(machine_secrets), C(jail) and C(ban_list) use it.
    options:
      companion_name:
        type: str
        description: The program is C(b2ct-NAME).
      companion_title:
        type: str
        description: Description of its unit.
      companion_settings:
        type: dict
        no_log: true
        description: What it reads from C(/etc/b2ct/NAME.json), which only root can read.
      companion_secure_logging:
        type: bool
        description: Hide the secrets from Ansible's output.
