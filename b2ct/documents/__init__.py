"""Generic helpers for nested data and XML."""
