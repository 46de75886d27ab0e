"""Share images between sites: signed folders, and the OpenNebula marketplace."""
