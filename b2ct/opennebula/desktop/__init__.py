"""Move virtual machines between desktops and the cloud."""
