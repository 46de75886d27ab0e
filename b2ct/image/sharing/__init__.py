"""Images for other sites and from them: signed folders, and the marketplace."""
