---
argument_specs:
  main:
    short_description: Counts what OpenNebula's virtual machines use
    description:
      - Adds a probe for CPU time to OpenNebula's front-end, which copies it to the hypervisors.
      - While oned runs, a timer adds up wall time, CPU time and memory in C(/var/lib/one/b2ct/usage.db).
    options:
      usage_purge_after_days:
        type: int
        description: Days after their end at which counted machines are erased from OpenNebula's database; 0 is never.
      usage_apel:
        type: dict
        description: >-
          What APEL's C(ssmsend) sends each night: C(site), C(server), C(since), C(organisations), C(certificate), C(key)
          and optionally C(hepscore), as in C(usage.apel) of site.yml. Nothing is sent if it is empty.
      usage_proxy:
        type: str
        description: HTTP proxy on the way to APEL's server.
