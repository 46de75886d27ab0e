"""Test the Enterprise Linux roles in guests with SELinux enforcing."""
