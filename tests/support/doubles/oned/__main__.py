"""Run the double of oned as a daemon.

Usage: python -m tests.support.doubles.oned --auth-file FILE --port 2633
"""

from __future__ import annotations

import argparse
import signal
import sys
import threading
from pathlib import Path

from .server import Oned, StartError


def main() -> int:
    """Serve the mock oned until SIGTERM or SIGINT; return 1 if it cannot start."""
    parser = argparse.ArgumentParser(
        prog="oned", description="A double of OpenNebula's daemon, for tests."
    )
    parser.add_argument("--auth-file", default="/var/lib/one/.one/one_auth", metavar="FILE")
    parser.add_argument(
        "--auth-folder", metavar="FOLDER", help="write sunstone_auth and the like there"
    )
    parser.add_argument("--address", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=2633)
    parser.add_argument("--state", metavar="FILE", help="keep everything there")
    parser.add_argument("--release", default="7.4.0", help="what one.system.version says")
    parser.add_argument("--host-delay", type=float, default=2.0, metavar="SECONDS")
    parser.add_argument("--image-delay", type=float, default=1.0, metavar="SECONDS")
    parser.add_argument("--log", metavar="FILE", help="a line for each call; stdout if absent")
    parser.add_argument("--authn", help="AUTHN of oned.conf")
    parser.add_argument("--session", type=int, default=900, help="SESSION_EXPIRATION_TIME")
    parser.add_argument("--drivers", type=Path, metavar="FOLDER", help="remotes/auth")
    options = parser.parse_args()

    def log(line: str) -> None:
        if options.log:
            with Path(options.log).open("a") as file:
                file.write(line + "\n")
        else:
            print(line, flush=True)

    try:
        oned = Oned(
            options.auth_file,
            options.port,
            options.address,
            options.state,
            options.auth_folder,
            options.release,
            options.host_delay,
            options.image_delay,
            log,
        )
    except (StartError, OSError) as error:
        print(f"oned: {error}", file=sys.stderr)
        return 1
    logins = oned.world.logins
    logins.authn = options.authn.split(",") if options.authn else logins.authn
    logins.session_s = options.session
    logins.drivers = options.drivers
    # shutdown() waits for serve(), which runs in this thread, so call it from another thread.
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signal_number, lambda *_: threading.Thread(target=oned.stop).start())
    log(f"oned started in solo mode, on {oned.endpoint}")
    oned.serve()
    return 0


if __name__ == "__main__":
    sys.exit(main())
