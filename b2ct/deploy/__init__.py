"""`b2ct deploy` and `b2ct plan`: run a site's stages with ansible-playbook."""
