"""Use OneGate as guests do; none of them verifies the certificate.

Arguments: those of ``WebClient``, with the guests' endpoint as URL; then oned's own endpoint.
"""

import ssl
import sys
from pathlib import Path

from ..client import Client, OneError
from ..pools import read_pool
from ..user_text import text_of
from ..vms import ACTIVE
from ..web_client import WebClient

#: How many of the oldest VMs, and how many of the newest, are tried.
_SAMPLE_SIZE = 5


def _token_file(web: WebClient, vm_id: int) -> Path:
    return Path(f"{web.home}/vms/{vm_id}/token.txt")


def _vms_with_tokens(web: WebClient, endpoint: str) -> "list[int]":
    """Return the IDs of the oldest and newest active VMs that have a OneGate token, ascending."""
    oned = Client(endpoint, login=web.login)
    try:
        vms = list(read_pool(oned.info, "one.vmpool.info", lambda *_skipped: None, state=ACTIVE))
    except OneError as error:
        sys.exit(error.reason)
    active_ids = sorted(int(text_of(vm, "ID")) for vm in vms)
    vm_ids = [vm_id for vm_id in active_ids if _token_file(web, vm_id).is_file()]
    older_ids = vm_ids[:-_SAMPLE_SIZE]
    return older_ids[:_SAMPLE_SIZE] + vm_ids[-_SAMPLE_SIZE:]


def _check_wrong_token(web: WebClient, path: str) -> None:
    """Exit with an error unless OneGate refuses an invalid token."""
    headers = {"X-ONEGATE-TOKEN": "wrong", "X-ONEGATE-VMID": "0"}
    response = web.request("GET", path, (401,), headers=headers)
    if response.text != "Not authorized":
        response.reject()


def _check_real_token(web: WebClient, path: str, vm_ids: "list[int]") -> None:
    """Check that OneGate accepts the token of some VM; drop refused VMs from ``vm_ids``.

    A ban or the VM's owner can invalidate a token, so the check fails only if all are refused.
    """
    while vm_ids:
        vm_id = vm_ids[-1]
        token = _token_file(web, vm_id).read_text().strip()
        headers = {"X-ONEGATE-TOKEN": token, "X-ONEGATE-VMID": str(vm_id)}
        expected = (200, 401) if len(vm_ids) > 1 else (200,)
        response = web.request("GET", path, expected, headers=headers)
        if response.status == 200:
            if str(response.json_at("VM", "ID")) != str(vm_id):
                response.reject()
            return
        vm_ids.pop()


def main() -> None:
    """Check that OneGate refuses a wrong token, and accepts that of a VM."""
    web = WebClient()
    web.tls.check_hostname = False
    web.tls.verify_mode = ssl.CERT_NONE
    vm_ids = _vms_with_tokens(web, sys.argv[4])
    # The onegate command leaves out the endpoint's path; Windows and old context packages keep it.
    for path in sorted({"/vm", web.url.path + "/vm"}):
        _check_wrong_token(web, path)
        _check_real_token(web, path, vm_ids)
