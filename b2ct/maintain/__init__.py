"""Multi-step operations on a running site, built from the packages in the layers below."""
