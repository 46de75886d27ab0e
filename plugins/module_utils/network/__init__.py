"""A node's network: its devices, the files that set them up, and a change of those files."""
