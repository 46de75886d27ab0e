"""What the packaged roles and playbooks declare."""
