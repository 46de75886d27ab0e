"""Download and verify distributions' install ISOs, cloud images and Debian's netboot installer."""
