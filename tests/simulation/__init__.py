"""A seeded simulation of a site's life. README.md describes it."""
