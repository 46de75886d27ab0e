---
# Written by tools/old-names: change b2ct/compat/old_names.py.
{}
