"""Give pytest, Ansible and molecule the settings of b2ct/system/gc_tuning.py.

`make test` sets the path. That module is not imported, because some tests start a Python that must
not find this b2ct.
"""

import atexit
import gc

gc.set_threshold(100_000)
atexit.register(gc.freeze)
