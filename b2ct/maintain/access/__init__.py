"""Access control: rotate keys and passwords, and ban users."""
