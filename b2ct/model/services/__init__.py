"""Sections about the services around the cloud, and its workers."""
