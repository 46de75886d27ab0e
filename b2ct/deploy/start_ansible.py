"""The same as ``python -m ansible``, with b2ct's settings of the garbage collector."""

import runpy

from b2ct.garbage import collect_rarely

if __name__ == "__main__":
    collect_rarely()
    runpy.run_module("ansible", run_name="__main__", alter_sys=True)
