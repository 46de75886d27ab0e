"""Work in many steps on a running site. It orders what the rooms below can do."""
