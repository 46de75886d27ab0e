"""Run commands as root, over ssh, on the running nodes of a site."""
