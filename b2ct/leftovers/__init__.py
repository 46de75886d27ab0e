"""What b2ct made for a site, and site.yml no longer has."""
