"""The requests of an ordinary user to rOCCI-server."""

from __future__ import annotations

import base64
import urllib.request
import uuid
from urllib.error import HTTPError

from tests.containers.session import admin_public_key
from tests.lab.cloud.cloud import PATIENCE_S, Cloud
from tests.lab.cloud.nodes import PASSWORDS
from tests.lab.cloud.variants import TEMPLATE, USER

_COMPUTE = """\
Category: compute; scheme="http://schemas.ogf.org/occi/infrastructure#"; class="kind"
Category: {template}; scheme="http://schemas.localhost/occi/infrastructure/os_tpl#"; class="mixin"
Category: small; scheme="http://schemas.ogf.org/occi/infrastructure/compute/template/1.1#"; class="mixin"
Category: ssh_key; scheme="http://schemas.ogf.org/occi/infrastructure/credentials#"; class="mixin"
X-OCCI-Attribute: occi.core.id="{id}"
X-OCCI-Attribute: occi.core.title="through-occi"
X-OCCI-Attribute: occi.credentials.ssh.publickey="{key}"
"""  # noqa: E501


def request(cloud: Cloud, method: str, path: str, body: str | None = None) -> str:
    login = base64.b64encode(f"{USER}:{PASSWORDS[USER]}".encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "text/plain"}
    headers["Accept"] = "text/plain"
    address = f"https://{cloud.address}:{cloud.model.rocci.port}{path}"
    prepared = urllib.request.Request(address, body and body.encode(), headers, method=method)
    direct = urllib.request.ProxyHandler({})
    opener = urllib.request.build_opener(direct, urllib.request.HTTPSHandler(context=cloud.tls))
    try:
        with opener.open(prepared, timeout=PATIENCE_S) as response:
            return response.read().decode()
    except HTTPError as error:
        error.add_note(error.read().decode())
        raise


def create_vm(cloud: Cloud) -> int:
    template = cloud.id_of("templatepool", TEMPLATE, -2, -1, -1)
    body = _COMPUTE.format(template=template, id=uuid.uuid4(), key=admin_public_key())
    return int(request(cloud, "POST", "/compute/", body).strip().rpartition("/")[2])


def answers(cloud: Cloud) -> bool:
    try:
        return "os_tpl" in request(cloud, "GET", "/-/")
    except OSError:
        return False
