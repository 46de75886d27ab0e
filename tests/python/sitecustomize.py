"""Apply the garbage collector settings of b2ct/system/gc_tuning.py to pytest, Ansible, molecule.

`make test` puts this file on Python's path. It does not import gc_tuning.py, because some tests
start a Python that must not find this b2ct.
"""

import atexit
import gc

gc.set_threshold(100_000)
atexit.register(gc.freeze)
