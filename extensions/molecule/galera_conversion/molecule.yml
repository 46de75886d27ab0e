---
# A single MariaDB server with data becomes a Galera cluster and a single server again. Each edit that would lose data is refused.
driver:
  name: default
