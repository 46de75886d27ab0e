"""Backward compatibility: names from earlier releases that still work."""
