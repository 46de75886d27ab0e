---
argument_specs:
  main:
    short_description: Bans from a list on the web
    description:
      - Installs a program that runs together with oned, and fetches the list every five minutes.
    options:
      ban_list_url:
        type: str
        description: HTTPS address of the list.
      ban_list_max_age_days:
        type: int
        description: An older list lifts no ban.
      ban_list_proxy:
        type: str
        description: Address of the HTTP proxy; none if empty.
      ban_list_users:
        type: dict
        description: For each user that the site manages, whether the end of a ban may enable the account.
      ban_list_subjects:
        type: dict
        description: The subject of each user who logs in with a certificate.
