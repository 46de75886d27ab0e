---
# Written by tools/old-names: change b2ct/old_names.py.
{}
