---
argument_specs:
  main:
    short_description: Enable disabled Enterprise Linux repositories
    description:
      - Enables repositories that the distribution configures but leaves disabled, such as CRB and HighAvailability.
    options:
      dnf_repositories_enabled:
        type: list
        elements: str
        description: Repository names. Unknown ones are ignored, because names differ between EL distributions.
