"""Values derived from several sections of site.yml, for validation, install media and roles."""
