"""Complete clouds in the lab, with the real OpenNebula; see tests/opennebula/README.md."""
