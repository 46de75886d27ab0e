"""A starting point for a new site: site.yml with comments, and its encrypted vault.yml."""
