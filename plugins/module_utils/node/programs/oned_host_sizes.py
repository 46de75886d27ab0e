"""List the capacity of each host, which users cannot see. Arguments: see ``OnedSession``."""

import json

from ..oned_session import OnedSession


def main() -> None:
    """Print each host's capacity as a JSON pair: hundredths of a CPU, and KiB of memory."""
    hosts = OnedSession().client.info("one.hostpool.info")
    sizes = []
    for share in hosts.findall("HOST/HOST_SHARE"):
        cpu = int(share.findtext("MAX_CPU", ""))
        memory = int(share.findtext("MAX_MEM", ""))
        sizes.append([cpu, memory])
    print(json.dumps(sizes))
