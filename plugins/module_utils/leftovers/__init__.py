"""What b2ct made on a node, and site.yml no longer has."""
