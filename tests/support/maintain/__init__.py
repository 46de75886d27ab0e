"""Sites, backups and releases for tests of maintenance."""
