"""Ansible, its inventories and its templates in tests."""
