"""Canned command output and helper programs for tests of clustered nodes."""
