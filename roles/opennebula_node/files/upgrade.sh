#!/bin/sh
# Restart libvirt after a package upgrade, so that it reads the new settings. VMs keep running.
set -eu
# On EL, the node's package may switch to the modular daemons (minione, libvirt_modular). If they run, they serve until the
# deployment switches back. If the role's masks have kept them from starting, libvirtd must come back now.
! systemctl is-active --quiet virtqemud.socket || exit 0
systemctl unmask libvirtd.service
exec systemctl restart libvirtd.service
