"""Where the virtual machines run, and how they move."""
