"""Read the formats of stored images by their paths, as JSON; print why some need other files."""

import json
import sys
from pathlib import Path

from ..disk_headers import DamagedError, stored_dependency


def main() -> None:
    """Print each path's reason, empty if it has none. Paths that this node lacks are left out."""
    reasons = {}
    for source, disk_format in json.load(sys.stdin).items():
        try:
            if Path(source).exists():
                reasons[source] = stored_dependency(Path(source), disk_format)
        except DamagedError as error:
            reasons[source] = str(error)
        except OSError:
            continue  # another node may be able to read it
    print(json.dumps(reasons))
