---
# The tests deploy the site themselves.
[]
