#!/bin/sh
# After new packages, libvirt reads their settings. Virtual machines run on while it restarts.
exec systemctl try-restart libvirtd
