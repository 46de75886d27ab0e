"""An ordinary user can work but gains no admin rights, before and after a secret rotation.

These tests use the real OpenNebula. They run in file order after those of test_first_cloud.py, on
its site.
"""

from __future__ import annotations

import base64
import json
import secrets
import xmlrpc.client
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote
from xml.sax.saxutils import escape

import pytest
import requests
import yaml

from b2ct.shared.node.client import DEFAULT_ENDPOINT
from b2ct.shared.node.serveradmin import FILTER_ENDPOINT, GUARD_ENDPOINT
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    SITE,
    oneadmin,
    run,
    run_on,
    run_unchecked,
)
from tests.support.browser import Browser, chromium
from tests.support.waiting import until

#: Fixed, so that a run can resume after the user has been created. OneFlow looks for a login token
#: only if the password consists of a-z and digits.
PASSWORD = "notarealpasswordofada"
CA_FILE = FOLDER / "ca.pem"
#: The tokens that the browser has received so far.
BROWSER_TOKENS: list[str] = []
#: Runs on the front-end and prints whether an endpoint accepts the credentials on its standard
#: input.
LOCAL_LOGIN_SCRIPT = """import sys, xmlrpc.client
print(xmlrpc.client.ServerProxy(sys.argv[1]).one.user.info(input(), -1)[0])"""
POST_SCRIPT = """import sys, urllib.request as web
web.urlopen(web.Request(sys.argv[1], sys.stdin.buffer.read(), {"Content-Type": "text/xml"}))"""


def https_request(method: str, path: str, **options: Any) -> requests.Response:
    """Send an HTTPS request to the front-end; retry while nginx's login rate limit refuses it."""
    responses = []

    def try_request() -> bool:
        with requests.Session() as session:
            session.trust_env = False
            session.verify = str(CA_FILE)
            responses.append(
                session.request(method, f"https://{FRONTEND_IP}{path}", timeout=120, **options)
            )
        return responses[-1].status_code != 429

    until("nginx lets the request through", try_request, pause_s=3)
    return responses[-1]


def xmlrpc_accepts(login: str) -> bool:
    body = xmlrpc.client.dumps((login, -1), "one.user.info").encode()
    response = https_request("POST", "/RPC2", data=body, headers={"Content-Type": "text/xml"})
    return xmlrpc.client.loads(response.content)[0][0][0]


def oneflow_accepts(login: str) -> bool:
    basic = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
    return https_request("GET", "/oneflow/service", headers=basic).ok


def fireedge_accepts(login: str) -> bool:
    user, _, token = login.rpartition(":")
    return https_request("POST", "/fireedge/api/auth/", json={"user": user, "token": token}).ok


def local_login_check(endpoint: str) -> Callable[[str], bool]:
    """Return a function that tries credentials on a local endpoint of control1, as nobody."""
    argv = [
        "podman",
        "exec",
        "-i",
        "-u",
        "nobody",
        "control1",
        "python3",
        "-c",
        LOCAL_LOGIN_SCRIPT,
        endpoint,
    ]
    return lambda login: run(*argv, stdin=login).strip() == "True"


LOGIN_ROUTES = {
    "XML-RPC": xmlrpc_accepts,
    "oned's own port": local_login_check(DEFAULT_ENDPOINT),
    "the guard's port": local_login_check(GUARD_ENDPOINT),
    "OneFlow": oneflow_accepts,
    "FireEdge's login": fireedge_accepts,
}


def routes_accepting(login: str) -> list[str]:
    """Return the names of the login routes that accept the credentials ``user:secret``."""
    return [name for name, accepts in LOGIN_ROUTES.items() if accepts(login)]


def fireedge_api(browser: Browser, method: str, path: str, body: object = None) -> Any:
    """Call FireEdge's API in the browser's session; require status 200 and return the data."""
    status, response = browser.fetch(method, f"/fireedge/api/{path}", body)
    assert status == 200, (path, status, response)
    return response.get("data")


def object_state(browser: Browser, kind: str, object_id: int, field: str = "STATE") -> str:
    return str(fireedge_api(browser, "GET", f"{kind}/info/{object_id}")[kind.upper()][field])


def test_user_added_to_site_yml_can_log_in_on_every_route() -> None:
    """The routes are the ways to log in: XML-RPC, two local ports, OneFlow and FireEdge.

    From this deployment on, sudo asks for a password.
    """
    (SITE / "group_vars").mkdir(exist_ok=True)
    (SITE / "group_vars/all.yml").write_text("base_sudo_nopasswd: false\n")
    file = SITE / "site.yml"
    site = yaml.safe_load(file.read_text())
    cloud = site["opennebula"]
    cloud["users"]["ada"] = {"groups": ["users"]}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    vault = yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))
    text = yaml.safe_dump(vault | {"vault_opennebula_user_passwords": {"ada": PASSWORD}})
    run("ansible-vault", "encrypt", "--output", SITE / "vault.yml", "-", stdin=text)
    run("b2ct", "check", "torino")
    run("b2ct", "deploy", "torino")
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", CA_FILE)
    assert routes_accepting(f"ada:{PASSWORD}") == list(LOGIN_ROUTES)


@pytest.fixture(scope="module", params=["as deployed", "after b2ct rotate"])
def browser(request: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """Yield a browser in which ada has logged in, first as deployed and then after a rotation.

    The rotation must invalidate the token from the first login.
    """
    if request.param != "as deployed":
        for secret in ("serveradmin", "oneadmin"):
            run("b2ct", "rotate", "torino", secret)
        until(
            "the services are back",
            lambda: len(routes_accepting(f"ada:{PASSWORD}")) == len(LOGIN_ROUTES),
        )
        assert [routes_accepting(f"serveradmin:ada:{token}") for token in BROWSER_TOKENS] == [[]]
    with chromium(Path(tmp_path_factory.mktemp("browser")), CA_FILE) as session:
        session.open(f"https://{FRONTEND_IP}/")
        session.type("[data-cy=login-user]", "ada")
        session.type("[data-cy=login-token]", PASSWORD)

        def try_login() -> bool:
            if "Dashboard" not in session.text and fireedge_accepts(f"ada:{PASSWORD}"):
                session.click("[data-cy=login-button]")
                until("the dashboard", lambda: "Dashboard" in session.text, 240, pause_s=1)
            return "Dashboard" in session.text

        until("the login", try_login)
        yield session


def test_user_starts_vm_and_gets_its_console(browser: Browser) -> None:
    """``browser`` is a FireEdge session of the ordinary user ada."""
    name = f"of-ada-{secrets.token_hex(3)}"
    vm_id = fireedge_api(browser, "PUT", "template/instantiate/0", {"name": name})
    try:
        vm_info = lambda: fireedge_api(browser, "GET", f"vm/info/{vm_id}")["VM"]  # noqa: E731
        # The guest reports this through OneGate, which acts for the user.
        until("it is ready", lambda: "READY" in vm_info()["USER_TEMPLATE"], pause_s=3)
        assert vm_info()["UNAME"] == "ada"
        assert fireedge_api(browser, "GET", f"vm/{vm_id}/guacamole/vnc")
        browser.open(f"https://{FRONTEND_IP}/fireedge/sunstone/vm")
        until("the list of machines", lambda: name in browser.text, 240, pause_s=1)
    finally:
        fireedge_api(browser, "PUT", f"vm/action/{vm_id}", {"action": "terminate-hard"})


def test_upload_is_stored_on_image_volume_and_cleaned_up(browser: Browser) -> None:
    """FireEdge must store an upload on the volume of the datastores.

    Once the image is imported (state 1, READY), the service b2ct-uploads removes the file.
    """
    cookies = {"FireedgeToken": browser.cookie("FireedgeToken")}
    files = {"files": ("disk.raw", bytes(1 << 20))}
    (path,) = https_request(
        "POST", "/fireedge/api/image/upload", cookies=cookies, files=files
    ).json()["data"]
    folder = oneadmin("readlink -e /var/lib/one/datastores/.b2ct-uploads").strip()
    assert oneadmin(f"readlink -e {path}").startswith(f"{folder}/")
    template = f'NAME="upload-{secrets.token_hex(3)}"\nTYPE=OS\nPATH="{path}"'
    image_id = fireedge_api(
        browser, "POST", "image/allocate", {"template": template, "datastore": 1}
    )
    until("it is imported", lambda: object_state(browser, "image", image_id) == "1", pause_s=2)
    run("podman", "exec", "control1", "systemctl", "is-active", "b2ct-uploads.timer")
    run("podman", "exec", "control1", "systemctl", "start", "b2ct-uploads.service")
    assert oneadmin(f"ls {folder}").strip() == ""
    oneadmin(f"oneimage delete {image_id}")


def test_the_user_adds_a_volatile_disk_and_saves_the_vm(browser: Browser) -> None:
    """The saved template must have both disks, and the user must be able to instantiate it.

    The disks are empty, so no guest boots. The VM state 8 is POWEROFF.
    """
    name = f"saved-{secrets.token_hex(3)}"
    image_template = f'NAME="{name}"\nTYPE=DATABLOCK\nSIZE=8\nFORMAT=qcow2'
    image_id = fireedge_api(
        browser, "POST", "image/allocate", {"template": image_template, "datastore": 1}
    )
    until("the image is ready", lambda: object_state(browser, "image", image_id) == "1", pause_s=2)
    vm_overrides = f"MEMORY=128\nDISK=[IMAGE_ID={image_id}]"
    vm_id = fireedge_api(
        browser, "PUT", "template/instantiate/0", {"name": name, "template": vm_overrides}
    )
    try:
        until("it runs", lambda: object_state(browser, "vm", vm_id, "LCM_STATE") == "3", pause_s=3)
        fireedge_api(browser, "PUT", f"vm/action/{vm_id}", {"action": "poweroff-hard"})
        until("it is off", lambda: object_state(browser, "vm", vm_id) == "8", pause_s=3)
        volatile_disk = "DISK=[TYPE=fs,SIZE=10,FORMAT=qcow2]"
        fireedge_api(browser, "PUT", f"vm/attach/{vm_id}", {"template": volatile_disk})
        until("it has the disk", lambda: object_state(browser, "vm", vm_id) == "8", pause_s=3)
        as_ada = f"--endpoint {FILTER_ENDPOINT} --user ada --password {PASSWORD}"
        saved_template_id = oneadmin(f"onevm save {vm_id} {name} {as_ada}").split()[-1]
        disks = fireedge_api(browser, "GET", f"template/info/{saved_template_id}")["VMTEMPLATE"][
            "TEMPLATE"
        ]["DISK"]
        assert [disk.get("TYPE") for disk in disks] == [None, "fs"]
        copy_vm_id = fireedge_api(
            browser,
            "PUT",
            f"template/instantiate/{saved_template_id}",
            {"name": name, "hold": True},
        )
        oneadmin(f"onevm recover --delete {copy_vm_id}")
        until("it is saved", lambda: object_state(browser, "vm", vm_id) == "8", pause_s=3)
    finally:
        oneadmin(f"onevm recover --delete {vm_id}")


def test_sunstone_views_disable_unsupported_buttons(browser: Browser) -> None:
    """For these buttons, FireEdge would run commands without the user's token."""
    views = json.dumps(fireedge_api(browser, "GET", "sunstone/views"))
    for button in ("save_as_template", "create_app_dialog"):
        assert f'"{button}": false' in views and f'"{button}": true' not in views


def test_user_starts_oneflow_service_and_owns_its_vm(browser: Browser) -> None:
    """``browser`` is a FireEdge session of the user ada. The service state 2 is RUNNING."""
    role = {"name": "web", "type": "vm", "template_id": 0, "cardinality": 1}
    template = {"name": f"service-{secrets.token_hex(3)}", "deployment": "none", "roles": [role]}
    template_id = fireedge_api(browser, "POST", "service_template", {"template": template})[
        "DOCUMENT"
    ]["ID"]
    start = {"action": {"perform": "instantiate"}}
    service_id = fireedge_api(browser, "POST", f"service_template/action/{template_id}", start)[
        "DOCUMENT"
    ]["ID"]

    def service() -> Any:
        return fireedge_api(browser, "GET", f"service/{service_id}")["DOCUMENT"]

    until("it runs", lambda: service()["TEMPLATE"]["BODY"]["state"] == 2, pause_s=3)
    (node,) = service()["TEMPLATE"]["BODY"]["roles"][0]["nodes"]
    assert fireedge_api(browser, "GET", f"vm/info/{node['deploy_id']}")["VM"]["UNAME"] == "ada"
    oneadmin(f"oneflow recover --delete {service_id}")


def test_password_typed_in_the_web_interface_reaches_no_log(browser: Browser) -> None:
    """The new password is too short, so the call reaches the filter, and ada keeps her own."""
    new_password = "Zq7x-41"
    _, response = browser.fetch("PUT", "/fireedge/api/user/passwd/2", {"password": new_password})
    assert "too short" in json.dumps(response)

    logs = run_on("control1", "grep -ar '' /var/log/one /var/log/nginx; journalctl")

    assert "/var/log/one/fireedge.log:" in logs
    assert [line for line in logs.splitlines() if new_password in line or PASSWORD in line] == []


def test_browser_token_cannot_impersonate_other_user_or_group(browser: Browser) -> None:
    """The token in ada's FireEdge cookie is valid only as ``serveradmin:ada``.

    Only the guard's port, OneFlow and FireEdge, the last three login routes, accept tokens. A
    credential has the form ``serveradmin:USER[:GROUP_ID]:TOKEN``.
    """
    payload = json.loads(unquote(browser.cookie("FireedgeToken")))["token"].split(".")[1]
    token = json.loads(base64.urlsafe_b64decode(f"{payload}=="))["jti"]
    BROWSER_TOKENS.append(token)
    assert routes_accepting(f"serveradmin:ada:{token}") == list(LOGIN_ROUTES)[2:]
    claims = ("serveradmin:oneadmin", "serveradmin:ada:0", "serveradmin:serveradmin")
    claims += ("ServerAdmin:oneadmin", "serveradmin:ada:100")
    assert [
        (claim, route) for claim in claims for route in routes_accepting(f"{claim}:{token}")
    ] == []
    assert xmlrpc_accepts(f"ada:{PASSWORD}")
    assert routes_accepting(f"serveradmin:ada:0:{PASSWORD}") == []


def test_oneflow_refuses_login_token_attribute_with_admin_group(browser: Browser) -> None:
    """oned does not let a user set LOGIN_TOKEN, but an older account may already have it.

    With EGID 0, it would give ada (user 2) the group oneadmin. The test sets it as oneadmin.
    """
    attribute = f'LOGIN_TOKEN=[TOKEN="{PASSWORD}",EGID="0"]'
    status, _ = browser.fetch(
        "PUT", "/fireedge/api/user/update/2", {"template": attribute, "replace": 1}
    )
    assert status != 200
    as_oneadmin = ["podman", "exec", "-i", "control1", "runuser", "-l", "oneadmin", "-c"]
    run(*as_oneadmin, "cat >attribute && oneuser update --append ada attribute", stdin=attribute)
    try:
        assert not oneflow_accepts(f"ada:{PASSWORD}")
    finally:
        run(
            *as_oneadmin,
            "cat >attribute && oneuser update --append ada attribute",
            stdin='LOGIN_TOKEN=[TOKEN="-"]',
        )
    assert oneflow_accepts(f"ada:{PASSWORD}")


def test_fireedge_refuses_user_access_to_admin_vm_and_host(browser: Browser) -> None:
    """The ordinary user ada tries to read and save a VM of oneadmin, and to flush a host."""
    admin_vm_id = oneadmin("onetemplate instantiate debian-13 --hold").split()[-1]
    try:
        for method, path in (
            ("GET", f"vm/{admin_vm_id}/logs"),
            ("GET", f"vm/{admin_vm_id}/guacamole/vnc"),
            ("POST", "host/flush/0"),
        ):
            # The body is not JSON, because the response comes from nginx.
            assert browser.fetch(method, f"/fireedge/api/{path}") == (500, None)
        _, response = browser.fetch(
            "POST", f"/fireedge/api/vm/save/{admin_vm_id}", {"name": "copy"}
        )
        assert "couldn't be authenticated" in json.dumps(response)
    finally:
        oneadmin(f"onevm terminate --hard {admin_vm_id}")


def test_user_with_non_ascii_name_gets_no_token() -> None:
    """The name differs from "oneadmin" only in its first, non-ASCII letter.

    Only the first two login routes, which check the password without a token, accept the user.
    """
    oneadmin(f"LANG=C.UTF-8 oneuser create \u016fneadmin {PASSWORD}")
    try:
        assert routes_accepting(f"\u016fneadmin:{PASSWORD}") == list(LOGIN_ROUTES)[:2]
    finally:
        oneadmin("LANG=C.UTF-8 oneuser delete \u016fneadmin")


def test_account_with_injected_second_name_gets_no_token() -> None:
    """XML injection can give the user "one" a second NAME, "admin". The guard refuses the call.

    If an account has such a name anyway, only the first two login routes accept it, because they
    check the password without a token.
    """
    user_id = int(oneadmin(f"oneuser create one {PASSWORD}").split()[-1])
    try:
        login = f"one:{PASSWORD}"
        assert routes_accepting(login) == list(LOGIN_ROUTES)
        injection = escape("]]]]><![CDATA[></A></TEMPLATE><NAME>admin</NAME><TEMPLATE><A><![CDATA[")
        call = (login, user_id, f"<TEMPLATE><A>{injection}</A></TEMPLATE>", 1)
        body = xmlrpc.client.dumps(call, "one.user.update")
        response = https_request("POST", "/RPC2", data=body, headers={"Content-Type": "text/xml"})
        assert "Refused by b2ct-guard" in response.text
        assert routes_accepting(login) == list(LOGIN_ROUTES)
        # An account may have got the second name before the filter existed. Simulate that with a
        # call as root, which bypasses the filter.
        run(
            "podman",
            "exec",
            "-i",
            "control1",
            "python3",
            "-c",
            POST_SCRIPT,
            DEFAULT_ENDPOINT,
            stdin=body,
        )
        assert routes_accepting(login) == list(LOGIN_ROUTES)[:2]
    finally:
        oneadmin(f"oneuser delete {user_id}")


def test_verify_reports_unknown_server_cipher_account() -> None:
    """An account with the driver server_cipher can act as any user, like serveradmin."""
    oneadmin(f"oneuser create portal {PASSWORD} --driver server_cipher")
    try:
        result = run_unchecked("b2ct", "verify", "torino", "--only", "opennebula_frontend")
        assert result.returncode == 1 and "portal (server_cipher)" in result.stdout
    finally:
        oneadmin("oneuser delete portal")


def test_stopped_guard_blocks_all_but_local_oneadmin() -> None:
    """The guard is b2ct's proxy in front of oned. A deployment must start it again."""
    units = ("b2ct-guard.socket", "b2ct-guard.service")
    run("podman", "exec", "control1", "systemctl", "stop", *units)
    try:
        assert "node1" in oneadmin("onehost list")
        assert not oneflow_accepts(f"ada:{PASSWORD}")
        assert https_request("POST", "/RPC2", data="<methodCall/>").status_code == 502
    finally:
        run("b2ct", "deploy", "torino")
    assert oneflow_accepts(f"ada:{PASSWORD}")
    assert "torino: accepted" in run("b2ct", "verify", "torino", "--only", "opennebula_frontend")
