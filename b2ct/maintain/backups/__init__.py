"""Save what cannot be rebuilt, and bring it back."""
