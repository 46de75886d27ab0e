"""The boot files that accompany a system image and start its installation from a USB key."""

BOOT_FILES = ("vmlinuz", "initrd.img", "shimx64.efi", "grubx64.efi")
