---
__usage_jobs:
  - timer: b2ct-usage.timer
    what: Count what the virtual machines use
    command: b2ct-usage collect
    wanted: true
  - timer: b2ct-usage-purge.timer
    what: Erase old machines from OpenNebula after counting them
    command: b2ct-usage purge --days {{ usage_purge_after_days }}
    nightly: "04:00"
    wanted: "{{ usage_purge_after_days > 0 }}"
  - timer: b2ct-apel.timer
    what: Send the usage to APEL
    command: b2ct-apel send
    nightly: "02:00"
    proxy: "{{ usage_proxy }}"
    wanted: "{{ usage_apel | length > 0 }}"
__usage_active: "{{ __usage_oned.stdout == 'active' }}"
