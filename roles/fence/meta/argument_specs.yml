---
argument_specs:
  main:
    short_description: Fence agents and the b2ct-fence command
    description:
      - >-
        Installs the fence agents and C(b2ct-fence), which powers a host off or on through its fence devices, level by
        level.
      - >-
        Heartbeat, DRBD and OpenNebula's host failure hook call C(b2ct-fence). Pacemaker uses its own fence resources
        instead.
    examples: |
      - name: Let two hosts power each other off
        hosts: control1:control2
        become: true
        vars:
          fence_nodes:
            control1:
              - agent: fence_ipmilan
                level: 1
                options: {ip: bmc-control1.example.org, username: fence, lanplus: "1"}
            control2:
              - agent: fence_ipmilan
                level: 1
                options: {ip: bmc-control2.example.org, username: fence, lanplus: "1"}
          fence_passwords:
            control1: "{{ vault_bmc_password }}"
            control2: "{{ vault_bmc_password }}"
        roles:
          - b2ct.cloud.fence
    options:
      fence_nodes:
        type: dict
        description: >-
          Fence devices by host. Each device has C(agent), C(level) (from 1, tried in order) and C(options), the agent's
          options without secrets.
      fence_passwords:
        type: dict
        description: Fence device passwords by host, from the vault.
      fence_secure_logging:
        type: bool
        description: Whether to hide the passwords in Ansible's output.
