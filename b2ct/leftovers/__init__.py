"""Leftovers: things that b2ct created for a site and that site.yml no longer lists."""
