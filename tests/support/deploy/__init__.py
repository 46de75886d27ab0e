"""Sites and nodes for tests of deployments."""
