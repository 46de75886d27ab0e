---
argument_specs:
  main:
    short_description: A b2ct helper service that runs alongside oned
    description:
      - >-
        Installs the service with its settings and systemd unit, and waits for its first cycle. Other roles,
        such as C(ban_list), include it.
    examples: |
      # Run the role opennebula_frontend first.
      - name: Run a helper service beside oned, as the role ban_list does
        hosts: control
        become: true
        vars:
          companion_name: ban-list
          companion_title: Ban the users who are on a list
          companion_settings:
            url: https://security.example.org/bans.txt
            max_age_days: 7
            proxy: ""
            users: {}
            subjects: {}
        roles:
          - b2ct.cloud.companion
    options:
      companion_name:
        type: str
        description: Service name; the program is C(b2ct-NAME).
      companion_title:
        type: str
        description: Description of its systemd unit.
      companion_settings:
        type: dict
        no_log: true
        description: Settings for C(/etc/b2ct/NAME.json), which only root can read.
      companion_before_start:
        type: list
        elements: str
        description: Commands for C(ExecStartPre) in its systemd unit.
      companion_secure_logging:
        type: bool
        description: Whether to hide secrets in Ansible's output.
