"""Read the paths of stored images, one a line; print as JSON why some need other files."""

import json
import sys
from pathlib import Path

from ..disk_headers import DamagedError, stored_dependency


def main() -> None:
    """Print each path's reason, empty if it has none. Paths that this node lacks are left out."""
    reasons = {}
    for source in sys.stdin.read().splitlines():
        try:
            if Path(source).exists():
                reasons[source] = stored_dependency(Path(source))
        except DamagedError as error:
            reasons[source] = str(error)
        except OSError:
            continue  # another node may be able to read it
    print(json.dumps(reasons))
