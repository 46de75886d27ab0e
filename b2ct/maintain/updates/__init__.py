"""New software: updates of the nodes, and upgrades of OpenNebula."""
