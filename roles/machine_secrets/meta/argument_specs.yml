---
argument_specs:
  main:
    short_description: Files from the vault in the RAM disks of virtual machines
    description:
      - On a front-end, installs a program that runs together with oned, and sends the files through QEMU's guest agent.
    options:
      machine_secrets_grants:
        type: dict
        no_log: true
        description: By the name of a machine, its C(owner), and its C(files) and C(base64_files) with their contents. Only for front-ends.
      machine_secrets_hypervisor:
        type: bool
        description: Whether this machine is a hypervisor, which passes the files on.
      machine_secrets_secure_logging:
        type: bool
        description: Hide the secrets from Ansible's output.
