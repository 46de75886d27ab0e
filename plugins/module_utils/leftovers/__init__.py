"""Leftovers: things that b2ct created on a node and that site.yml no longer asks for."""
