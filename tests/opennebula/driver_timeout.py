"""Extend oned's driver timeout of 10 seconds: under emulation, some drivers need 15 to start."""

from __future__ import annotations

import subprocess
import tempfile
from base64 import b64encode
from pathlib import Path

_PRELOAD_SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/select.h>
int select(int n, fd_set *r, fd_set *w, fd_set *e, struct timeval *t) {
    static int (*real)(int, fd_set *, fd_set *, fd_set *, struct timeval *);
    if (!real) real = dlsym(RTLD_NEXT, "select");
    if (t && t->tv_sec == 10) t->tv_sec = 600;
    return real(n, r, w, e, t);
}
"""
_PRELOAD_LIBRARY = "/usr/local/lib/patience.so"
#: The drivers add 19 to oned's nice value, and would get no CPU time while a test is polling.
_DROP_IN = (
    f"[Service]\\nEnvironment=LD_PRELOAD={_PRELOAD_LIBRARY}\\n"
    f"TimeoutStartSec=infinity\\nNice=-19\\n"
)
_DROP_IN_DIR = "/etc/systemd/system/opennebula.service.d"


def script() -> str:
    """Return a shell script that preloads into oned a ``select`` with a longer timeout.

    Root runs it on the front-end before OpenNebula is installed.
    """
    with tempfile.NamedTemporaryFile(suffix=".so") as library_file:
        argv = ["gcc", "-shared", "-fPIC", "-s", "-x", "c", "-", "-o", library_file.name]
        subprocess.run(argv, input=_PRELOAD_SOURCE.encode(), check=True)
        library_base64 = b64encode(Path(library_file.name).read_bytes()).decode()
    return (
        f"echo {library_base64} | base64 -d >{_PRELOAD_LIBRARY}"
        f" && mkdir -p {_DROP_IN_DIR} && printf '{_DROP_IN}' >{_DROP_IN_DIR}/patience.conf"
    )
