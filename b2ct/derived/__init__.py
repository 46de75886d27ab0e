"""What follows from several sections of a site, for its rules, its media and its roles."""
