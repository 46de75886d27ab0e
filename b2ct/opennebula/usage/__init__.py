"""What the virtual machines of a site have used, as its front-end has counted it."""
