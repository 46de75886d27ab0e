"""Read all of oned's pools, without what may be secret. Arguments: see ``OnedSession``."""

import json

from ..oned_session import OnedSession
from ..pools import RECORD_TYPE, read_pools
from ..user_text import write_xml


def main() -> None:
    """Print the XML of all of oned's pools, without secrets, as a JSON string."""
    oned = OnedSession().client
    pools = read_pools(oned.info, oned.user, RECORD_TYPE)
    print(json.dumps(write_xml(pools)))
