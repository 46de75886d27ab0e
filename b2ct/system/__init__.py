"""This workstation: its processes, its Python, and new ssh keys."""
