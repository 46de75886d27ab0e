"""Rules about OpenNebula and its objects."""
