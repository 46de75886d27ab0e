"""A seeded simulation of several days of operating a site. README.md describes it."""
