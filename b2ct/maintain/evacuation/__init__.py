"""Take nodes out of service: drain a host, evacuate a building, or remove a node."""
