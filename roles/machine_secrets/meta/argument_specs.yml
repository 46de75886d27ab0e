---
argument_specs:
  main:
    short_description: Deliver vault secrets to RAM disks in VMs
    description:
      - On a front-end, installs a service that runs alongside oned, and sends the files through the QEMU guest agent.
    examples: |
      # Run the role opennebula_frontend first.
      - name: Deliver a secret to a VM
        hosts: control
        become: true
        vars:
          # On the KVM hosts, run this role with only machine_secrets_hypervisor: true.
          machine_secrets_grants:
            web1:
              owner: ada
              files:
                key.pem: "{{ vault_web1_key }}"
              base64_files: {}
        roles:
          - b2ct.cloud.machine_secrets
    options:
      machine_secrets_grants:
        type: dict
        no_log: true
        description: >-
          Maps each VM name to its C(owner), and to its C(files) and C(base64_files) with their contents. Front-ends
          only.
      machine_secrets_hypervisor:
        type: bool
        description: Whether this host is a hypervisor, which relays the files.
      machine_secrets_secure_logging:
        type: bool
        description: Whether to hide secrets in Ansible's output.
