"""Read, check and remaster netinstall media, build bootable images, and write them to USB keys.

This library handles bytes, files, labels and kernel arguments. It does not handle sites, templates
or command lines, and never imports :mod:`b2ct` (a test asserts it).
"""
