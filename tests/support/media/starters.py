"""The files beside the system of an image, which start the installation from a key."""

STARTERS = ("vmlinuz", "initrd.img", "shimx64.efi", "grubx64.efi")
