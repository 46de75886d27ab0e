---
argument_specs:
  main:
    short_description: Enable disabled Enterprise Linux repositories
    description:
      - Enables repositories that the distribution configures but leaves disabled, such as CRB and HighAvailability.
    examples: |
      - name: Enable a repository of Enterprise Linux
        hosts: all
        become: true
        vars:
          dnf_repositories_enabled: [highavailability]
        roles:
          - b2ct.cloud.dnf_repositories
    options:
      dnf_repositories_enabled:
        type: list
        elements: str
        description: Repository names. Unknown ones are ignored, because names differ between EL distributions.
