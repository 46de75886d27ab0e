"""Nested data and XML, whatever they are about."""
