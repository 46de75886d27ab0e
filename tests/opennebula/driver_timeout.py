"""Let the real oned start in emulation: it gives each driver 10 seconds, and some need 15 there."""

from __future__ import annotations

import subprocess
import tempfile
from base64 import b64encode
from pathlib import Path

_SOURCE = """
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
_LIBRARY = "/usr/local/lib/patience.so"
#: The drivers add 19 to oned's nice value, and would get no time beside a test's questions.
_UNIT = f"[Service]\\nEnvironment=LD_PRELOAD={_LIBRARY}\\nTimeoutStartSec=infinity\\nNice=-19\\n"
_FOLDER = "/etc/systemd/system/opennebula.service.d"


def script() -> str:
    """Return what root runs on the front-end before OpenNebula is installed."""
    with tempfile.NamedTemporaryFile(suffix=".so") as made:
        argv = ["gcc", "-shared", "-fPIC", "-s", "-x", "c", "-", "-o", made.name]
        subprocess.run(argv, input=_SOURCE.encode(), check=True)
        library = b64encode(Path(made.name).read_bytes()).decode()
    return (
        f"echo {library} | base64 -d >{_LIBRARY}"
        f" && mkdir -p {_FOLDER} && printf '{_UNIT}' >{_FOLDER}/patience.conf"
    )
