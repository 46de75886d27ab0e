"""List oned's enabled datastores with their hosts. Arguments: see ``OnedSession``."""

import json
from xml.etree.ElementTree import Element

from ..oned_session import OnedSession

_HOST_OFFLINE = "8"
_DATASTORE_ENABLED = "0"
_SYSTEM_DATASTORE = "1"


def _runs_real_vms(host: Element) -> bool:
    return host.findtext("STATE") != _HOST_OFFLINE and host.findtext("VM_MAD") != "dummy"


def _describe(datastore: Element, hosts: "list[Element]") -> "dict[str, object]":
    """Return a datastore's settings, and the names of the hosts in its clusters."""
    cluster_ids = [cluster.text for cluster in datastore.findall("CLUSTERS/ID")]
    cluster_hosts = [host for host in hosts if host.findtext("CLUSTER_ID") in cluster_ids]
    return {
        "id": datastore.findtext("ID"),
        "name": datastore.findtext("NAME"),
        "folder": datastore.findtext("BASE_PATH"),
        "driver": datastore.findtext("TM_MAD"),
        "system": datastore.findtext("TYPE") == _SYSTEM_DATASTORE,
        "bridges": datastore.findtext("TEMPLATE/BRIDGE_LIST", "").split(),
        "on_demand": datastore.findtext("TEMPLATE/NFS_AUTO_ENABLE", "").upper() == "YES",
        "hosts": [host.findtext("NAME") for host in cluster_hosts],
    }


def main() -> None:
    """Print oned's enabled datastores and their hosts as JSON."""
    oned = OnedSession().client
    all_hosts = oned.info("one.hostpool.info").findall("HOST")
    hosts = [host for host in all_hosts if _runs_real_vms(host)]
    datastores = []
    for datastore in oned.info("one.datastorepool.info").findall("DATASTORE"):
        if datastore.findtext("STATE") == _DATASTORE_ENABLED:
            datastores.append(_describe(datastore, hosts))
    print(json.dumps(datastores))
