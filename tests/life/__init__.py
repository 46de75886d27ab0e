"""A seeded simulation of a site's life. docs/developers/simulated-lives.md describes it."""
