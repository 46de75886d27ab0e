"""Test the real rOCCI-server, built from its public sources, against OpenNebula (README.md)."""
