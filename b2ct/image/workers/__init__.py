"""Disk images for the worker VMs of organisations."""
