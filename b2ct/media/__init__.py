"""Build install media for a site.

:mod:`b2ct.render` writes the kickstarts and preseeds, :mod:`iso_builder` writes images, and neither
imports the other: this package connects them.
"""
