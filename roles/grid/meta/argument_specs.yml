---
argument_specs:
  main:
    short_description: ARC compute element (CE) that submits grid jobs to Slurm
    description:
      - Installs ARC-CE 7 on a Slurm controller with Debian 13, behind nginx, and maps tokens to local accounts and partitions.
      - Jobs work in C(/srv/batch/.grid), which the workers must mount. They cannot enter the directories beside it.
    examples: |
      # Run the role batch, and the role tls with a certificate named grid, first. Open TCP port 9443.
      - name: Accept grid jobs
        hosts: batch
        become: true
        vars:
          grid_name: ce.example.org
          grid_accounts:
            - name: belle
              issuer: https://iam.example.org/
              audience: https://ce.example.org:9443
              group: /belle/pilots
              partition: belle
        roles:
          - b2ct.cloud.grid
    options:
      grid_name:
        type: str
        description: DNS name under which clients reach the CE.
      grid_port:
        type: int
        description: TCP port of the REST interface.
      grid_certificate:
        type: str
        description: Directory with C(fullchain.pem) and C(key.pem). Reload nginx and restart C(arc-arex-ws) when they change.
      grid_accounts:
        type: list
        elements: dict
        description: Who may submit jobs. The first entry that matches a token counts. Each needs a group or a scope.
        options:
          name:
            type: str
            required: true
            description: Jobs run as C(grid-NAME). With fair share, add that account to C(batch_user_groups).
          issuer:
            type: str
            required: true
            description: The token's C(iss), an HTTPS URL whose certificate the system trusts.
          audience:
            type: str
            required: true
            description: The token's C(aud).
          group:
            type: str
            description: A group or role in the token's C(wlcg.groups).
          scope:
            type: str
            description: A scope of the token.
          partition:
            type: str
            required: true
            description: The Slurm partition of the jobs.
      grid_organisations:
        type: dict
        description: Name of the VO by partition. ARC publishes the partition's load under it.
      grid_proxies:
        type: dict
        description: HTTP proxy URL by issuer, for fetching its keys.
      grid_banned:
        type: list
        elements: str
        description: Token subjects (C(sub)) that are refused, from any issuer and in any case.
      grid_ban_list:
        type: dict
        description: A list of further subjects, with C(url), C(max_age_days) and C(proxy) as in the C(ban_list) role.
      grid_batch_users:
        type: list
        elements: str
        description: Names of the batch users. A change makes C(b2ct deploy) run the role, which closes their home directories.
      grid_constraint:
        type: str
        description: A Slurm node feature that all grid jobs need, such as C(home) to keep them out of remote clouds.
