"""The archive of `b2ct support-bundle`."""
