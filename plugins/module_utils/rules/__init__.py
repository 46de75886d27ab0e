"""The rules for SAN, cluster, HA pair and fencing, which `b2ct check` and the roles share."""
