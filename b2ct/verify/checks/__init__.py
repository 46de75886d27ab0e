"""The checks that molecule and ``b2ct verify`` run: one ``test_<role>.py`` per role."""
