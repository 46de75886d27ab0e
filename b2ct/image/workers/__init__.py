"""Disk images of the virtual workers of organisations."""
