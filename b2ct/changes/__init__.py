"""Find edits of site.yml that would break a deployed site, before any node is changed."""
