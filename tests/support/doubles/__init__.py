"""Test doubles of the systems that b2ct talks to."""
