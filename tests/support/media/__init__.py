"""Install media, images and disks for tests. The vendors' media are stand-ins."""
