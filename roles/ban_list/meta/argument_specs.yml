---
argument_specs:
  main:
    short_description: Ban users from a central ban list
    description:
      - Installs a service that runs alongside oned, and fetches the list every five minutes.
    examples: |
      # Run the role opennebula_frontend first.
      - name: Ban the users on a list
        hosts: control
        become: true
        vars:
          ban_list_url: https://security.example.org/bans.txt
        roles:
          - b2ct.cloud.ban_list
    options:
      ban_list_url:
        type: str
        description: HTTPS URL of the list.
      ban_list_max_age_days:
        type: int
        description: Maximum age of the list in days. An older list lifts no bans.
      ban_list_proxy:
        type: str
        description: HTTP proxy URL; empty for none.
      ban_list_users:
        type: dict
        description: For each managed user, whether the account may be re-enabled when its ban ends.
      ban_list_subjects:
        type: dict
        description: Subject DN of each user who logs in with a certificate.
