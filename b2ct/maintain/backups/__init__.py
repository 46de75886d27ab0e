"""Back up and restore the data of a site that a deployment cannot rebuild."""
