"""Shut down and start up a whole site."""
