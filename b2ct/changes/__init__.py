"""Find the edits of site.yml that a deployed site does not survive, before any node is changed."""
