"""Answers and programs of clustered nodes."""
