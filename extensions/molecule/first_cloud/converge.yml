---
# tests/test_first_cloud.py deploys, because it writes the site first.
[]
