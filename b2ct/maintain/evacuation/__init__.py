"""Take nodes out of service: one, a building, or for good."""
