"""A running OpenNebula, through the one client of oned."""
