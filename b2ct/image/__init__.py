"""System images: a Debian release with everything that a site's servers have in common."""
