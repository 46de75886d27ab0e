"""Sections for what several nodes share: storage, the HA pair and the database."""
