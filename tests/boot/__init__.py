"""Tests that boot install media in QEMU or inspect their raw bytes."""
