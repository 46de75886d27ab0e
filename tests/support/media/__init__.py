"""Install media, images and disks for tests. The distributions' ISOs are imitations."""
