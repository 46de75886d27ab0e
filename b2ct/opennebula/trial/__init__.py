"""The test VM of `b2ct vm try`: start it, log in over ssh, and remove it."""
