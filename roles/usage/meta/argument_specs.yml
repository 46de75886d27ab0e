---
argument_specs:
  main:
    short_description: Usage accounting for OpenNebula VMs
    description:
      - Adds a CPU time probe to the OpenNebula front-end, which copies it to the hypervisors.
      - While oned runs, a timer totals wall time, CPU time and memory in C(/var/lib/one/b2ct/usage.db).
    examples: |
      # Run the role opennebula_frontend first.
      - name: Record what VMs use
        hosts: control
        become: true
        roles:
          - b2ct.cloud.usage
    options:
      usage_purge_after_days:
        type: int
        description: Days after termination at which accounted VMs are purged from OpenNebula's database; 0 for never.
      usage_apel:
        type: dict
        description: >-
          Settings for the nightly APEL upload with C(ssmsend), as under C(usage.apel) in site.yml. They are C(site),
          C(server), C(since), C(organisations), C(certificate), C(key) and optionally C(hepscore). If empty, nothing is
          sent.
      usage_proxy:
        type: str
        description: HTTP proxy for reaching the APEL server.
