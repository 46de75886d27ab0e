"""Readers of the project's own files, for contract tests."""
