"""VM placement and migration."""
