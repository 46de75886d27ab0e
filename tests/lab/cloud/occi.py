"""OCCI requests to rOCCI-server, sent as an unprivileged user."""

from __future__ import annotations

import base64
import urllib.request
import uuid
from urllib.error import HTTPError

from tests.containers.session import admin_public_key
from tests.lab.cloud.cloud import TIMEOUT_S, LabCloud
from tests.lab.cloud.nodes import PASSWORDS
from tests.lab.cloud.variants import TEMPLATE, USER

_COMPUTE_REQUEST = """\
Category: compute; scheme="http://schemas.ogf.org/occi/infrastructure#"; class="kind"
Category: {template}; scheme="http://schemas.localhost/occi/infrastructure/os_tpl#"; class="mixin"
Category: small; scheme="http://schemas.ogf.org/occi/infrastructure/compute/template/1.1#"; class="mixin"
Category: ssh_key; scheme="http://schemas.ogf.org/occi/infrastructure/credentials#"; class="mixin"
X-OCCI-Attribute: occi.core.id="{id}"
X-OCCI-Attribute: occi.core.title="through-occi"
X-OCCI-Attribute: occi.credentials.ssh.publickey="{key}"
"""  # noqa: E501


def request(cloud: LabCloud, method: str, path: str, body: str | None = None) -> str:
    """Send an OCCI request as the test user, without a proxy; return the response body."""
    credentials = base64.b64encode(f"{USER}:{PASSWORDS[USER]}".encode()).decode()
    headers = {"Authorization": f"Basic {credentials}", "Content-Type": "text/plain"}
    headers["Accept"] = "text/plain"
    url = f"https://{cloud.address}:{cloud.model.rocci.port}{path}"
    prepared = urllib.request.Request(url, body and body.encode(), headers, method=method)
    no_proxy = urllib.request.ProxyHandler({})
    opener = urllib.request.build_opener(no_proxy, urllib.request.HTTPSHandler(context=cloud.tls))
    try:
        with opener.open(prepared, timeout=TIMEOUT_S) as response:
            return response.read().decode()
    except HTTPError as error:
        error.add_note(error.read().decode())
        raise


def create_vm(cloud: LabCloud) -> int:
    """Create a VM through OCCI and return its ID."""
    template_id = cloud.id_of("templatepool", TEMPLATE, -2, -1, -1)
    body = _COMPUTE_REQUEST.format(template=template_id, id=uuid.uuid4(), key=admin_public_key())
    return int(request(cloud, "POST", "/compute/", body).strip().rpartition("/")[2])


def is_responding(cloud: LabCloud) -> bool:
    """Return whether rOCCI-server answers a query for its model."""
    try:
        return "os_tpl" in request(cloud, "GET", "/-/")
    except OSError:
        return False
