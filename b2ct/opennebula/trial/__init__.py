"""The trial machine of `b2ct vm try`: it is started, reached and removed again."""
