---
usage_purge_after_days: 0
usage_apel: {}
usage_proxy: ""
