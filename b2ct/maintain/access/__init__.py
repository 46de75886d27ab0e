"""Who may get in: replace keys and passwords, and ban users."""
