"""Network files, namespaces and packets."""
