"""The cloud as an organisation meets it when it starts workers."""
