"""Mock OpenNebula packages, for when no real repository is reachable (README.md)."""
