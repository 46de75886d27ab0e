"""An ordinary user of the real OpenNebula can work, and is only a user, also after a rotation.

These tests run after those of test_first_cloud.py, on its site, and in their order.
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

from b2ct.node.client import DEFAULT_ENDPOINT
from b2ct.node.serveradmin import FILTER_ENDPOINT, GUARD_ENDPOINT
from tests.opennebula.first_site import FOLDER, FRONT, SITE, attempt, oneadmin, run
from tests.support.browser import Browser, chromium
from tests.support.waiting import until

#: The same in every run, so that a run can resume after the user has been created.
#: OneFlow looks for a login token only if the password has nothing but a-z and digits.
PASSWORD = "notarealpasswordofada"
AUTHORITY = FOLDER / "ca.pem"
#: The tokens that the browser has had.
TOKENS: list[str] = []
#: For a program on the front-end; the login is on its standard input.
LOCAL = """import sys, xmlrpc.client
print(xmlrpc.client.ServerProxy(sys.argv[1]).one.user.info(input(), -1)[0])"""
POST = """import sys, urllib.request as web
web.urlopen(web.Request(sys.argv[1], sys.stdin.buffer.read(), {"Content-Type": "text/xml"}))"""


def web(method: str, path: str, **options: Any) -> requests.Response:
    """Make a request; nginx limits the logins of an address."""
    answers = []

    def is_answered() -> bool:
        with requests.Session() as session:
            session.trust_env = False
            session.verify = str(AUTHORITY)
            answers.append(
                session.request(method, f"https://{FRONT}{path}", timeout=120, **options)
            )
        return answers[-1].status_code != 429

    until("nginx lets the request through", is_answered, pause_s=3)
    return answers[-1]


def by_xmlrpc(login: str) -> bool:
    body = xmlrpc.client.dumps((login, -1), "one.user.info").encode()
    answer = web("POST", "/RPC2", data=body, headers={"Content-Type": "text/xml"})
    return xmlrpc.client.loads(answer.content)[0][0][0]


def by_oneflow(login: str) -> bool:
    basic = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
    return web("GET", "/oneflow/service", headers=basic).ok


def by_fireedge(login: str) -> bool:
    user, _, token = login.rpartition(":")
    return web("POST", "/fireedge/api/auth/", json={"user": user, "token": token}).ok


def on_the_front_end(endpoint: str) -> Callable[[str], bool]:
    argv = ["podman", "exec", "-i", "-u", "nobody", "control1", "python3", "-c", LOCAL, endpoint]
    return lambda login: run(*argv, feed=login).strip() == "True"


ROUTES = {
    "XML-RPC": by_xmlrpc,
    "oned's own port": on_the_front_end(DEFAULT_ENDPOINT),
    "the guard's port": on_the_front_end(GUARD_ENDPOINT),
    "OneFlow": by_oneflow,
    "FireEdge's login": by_fireedge,
}


def accepting(login: str) -> list[str]:
    return [name for name, accepts in ROUTES.items() if accepts(login)]


def api(browser: Browser, method: str, path: str, body: object = None) -> Any:
    status, answer = browser.fetch(method, f"/fireedge/api/{path}", body)
    assert status == 200, (path, status, answer)
    return answer.get("data")


def state(browser: Browser, kind: str, number: int, field: str = "STATE") -> str:
    return str(api(browser, "GET", f"{kind}/info/{number}")[kind.upper()][field])


def test_site_yml_gets_a_user() -> None:
    file = SITE / "site.yml"
    site = yaml.safe_load(file.read_text())
    cloud = site["opennebula"]
    cloud["users"]["ada"] = {"groups": ["users"]}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    vault = yaml.safe_load(run("ansible-vault", "view", SITE / "vault.yml"))
    text = yaml.safe_dump(vault | {"vault_opennebula_user_passwords": {"ada": PASSWORD}})
    run("ansible-vault", "encrypt", "--output", SITE / "vault.yml", "-", feed=text)
    run("b2ct", "check", "torino")
    run("b2ct", "deploy", "torino")
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", AUTHORITY)
    assert accepting(f"ada:{PASSWORD}") == list(ROUTES)


@pytest.fixture(scope="module", params=["as deployed", "after b2ct rotate"])
def browser(request: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """A browser in which the user has logged in."""
    if request.param != "as deployed":
        for secret in ("serveradmin", "oneadmin"):
            run("b2ct", "rotate", "torino", secret)
        until("the services are back", lambda: len(accepting(f"ada:{PASSWORD}")) == len(ROUTES))
        assert [accepting(f"serveradmin:ada:{token}") for token in TOKENS] == [[]]
    with chromium(Path(tmp_path_factory.mktemp("browser")), AUTHORITY) as one:
        one.open(f"https://{FRONT}/")
        one.type("[data-cy=login-user]", "ada")
        one.type("[data-cy=login-token]", PASSWORD)

        def is_in() -> bool:
            if "Dashboard" not in one.text and by_fireedge(f"ada:{PASSWORD}"):
                one.click("[data-cy=login-button]")
                until("the dashboard", lambda: "Dashboard" in one.text, 240, pause_s=1)
            return "Dashboard" in one.text

        until("the login", is_in)
        yield one


def test_the_user_starts_a_machine(browser: Browser) -> None:
    name = f"of-ada-{secrets.token_hex(3)}"
    number = api(browser, "PUT", "template/instantiate/0", {"name": name})
    try:
        shown = lambda: api(browser, "GET", f"vm/info/{number}")["VM"]  # noqa: E731
        # The guest reports this through OneGate, which acts for the user.
        until("it is ready", lambda: "READY" in shown()["USER_TEMPLATE"], pause_s=3)
        assert shown()["UNAME"] == "ada"
        assert api(browser, "GET", f"vm/{number}/guacamole/vnc")
        browser.open(f"https://{FRONT}/fireedge/sunstone/vm")
        until("the list of machines", lambda: name in browser.text, 240, pause_s=1)
    finally:
        api(browser, "PUT", f"vm/action/{number}", {"action": "terminate-hard"})


def test_an_upload_goes_to_the_image_volume_and_is_removed(browser: Browser) -> None:
    cookies = {"FireedgeToken": browser.cookie("FireedgeToken")}
    files = {"files": ("disk.raw", bytes(1 << 20))}
    (path,) = web("POST", "/fireedge/api/image/upload", cookies=cookies, files=files).json()["data"]
    folder = oneadmin("readlink -e /var/lib/one/datastores/.b2ct-uploads").strip()
    assert oneadmin(f"readlink -e {path}").startswith(f"{folder}/")
    template = f'NAME="upload-{secrets.token_hex(3)}"\nTYPE=OS\nPATH="{path}"'
    image = api(browser, "POST", "image/allocate", {"template": template, "datastore": 1})
    until("it is imported", lambda: state(browser, "image", image) == "1", pause_s=2)
    run("podman", "exec", "control1", "systemctl", "is-active", "b2ct-uploads.timer")
    run("podman", "exec", "control1", "systemctl", "start", "b2ct-uploads.service")
    assert oneadmin(f"ls {folder}").strip() == ""
    oneadmin(f"oneimage delete {image}")


def test_the_user_adds_a_volatile_disk_and_saves_the_vm(browser: Browser) -> None:
    """The disks are empty, so no guest boots."""
    name = f"saved-{secrets.token_hex(3)}"
    empty = f'NAME="{name}"\nTYPE=DATABLOCK\nSIZE=8\nFORMAT=qcow2'
    image = api(browser, "POST", "image/allocate", {"template": empty, "datastore": 1})
    until("the image is ready", lambda: state(browser, "image", image) == "1", pause_s=2)
    small = f"MEMORY=128\nDISK=[IMAGE_ID={image}]"
    vm = api(browser, "PUT", "template/instantiate/0", {"name": name, "template": small})
    try:
        until("it runs", lambda: state(browser, "vm", vm, "LCM_STATE") == "3", pause_s=3)
        api(browser, "PUT", f"vm/action/{vm}", {"action": "poweroff-hard"})
        until("it is off", lambda: state(browser, "vm", vm) == "8", pause_s=3)
        volatile = "DISK=[TYPE=fs,SIZE=10,FORMAT=qcow2]"
        api(browser, "PUT", f"vm/attach/{vm}", {"template": volatile})
        until("it has the disk", lambda: state(browser, "vm", vm) == "8", pause_s=3)
        as_ada = f"--endpoint {FILTER_ENDPOINT} --user ada --password {PASSWORD}"
        saved = oneadmin(f"onevm save {vm} {name} {as_ada}").split()[-1]
        disks = api(browser, "GET", f"template/info/{saved}")["VMTEMPLATE"]["TEMPLATE"]["DISK"]
        assert [disk.get("TYPE") for disk in disks] == [None, "fs"]
        copy = api(browser, "PUT", f"template/instantiate/{saved}", {"name": name, "hold": True})
        oneadmin(f"onevm recover --delete {copy}")
        until("it is saved", lambda: state(browser, "vm", vm) == "8", pause_s=3)
    finally:
        oneadmin(f"onevm recover --delete {vm}")


def test_the_buttons_that_cannot_work_are_switched_off(browser: Browser) -> None:
    views = json.dumps(api(browser, "GET", "sunstone/views"))
    for button in ("save_as_template", "create_app_dialog"):
        assert f'"{button}": false' in views and f'"{button}": true' not in views


def test_the_user_starts_a_service(browser: Browser) -> None:
    role = {"name": "web", "type": "vm", "template_id": 0, "cardinality": 1}
    template = {"name": f"service-{secrets.token_hex(3)}", "deployment": "none", "roles": [role]}
    made = api(browser, "POST", "service_template", {"template": template})["DOCUMENT"]["ID"]
    start = {"action": {"perform": "instantiate"}}
    number = api(browser, "POST", f"service_template/action/{made}", start)["DOCUMENT"]["ID"]

    def service() -> Any:
        return api(browser, "GET", f"service/{number}")["DOCUMENT"]

    until("it runs", lambda: service()["TEMPLATE"]["BODY"]["state"] == 2, pause_s=3)
    (node,) = service()["TEMPLATE"]["BODY"]["roles"][0]["nodes"]
    assert api(browser, "GET", f"vm/info/{node['deploy_id']}")["VM"]["UNAME"] == "ada"
    oneadmin(f"oneflow recover --delete {number}")


def test_the_token_is_worth_the_user_s_rights_and_no_more(browser: Browser) -> None:
    payload = json.loads(unquote(browser.cookie("FireedgeToken")))["token"].split(".")[1]
    token = json.loads(base64.urlsafe_b64decode(f"{payload}=="))["jti"]
    TOKENS.append(token)
    assert accepting(f"serveradmin:ada:{token}") == list(ROUTES)[2:]
    claims = ("serveradmin:oneadmin", "serveradmin:ada:0", "serveradmin:serveradmin")
    claims += ("ServerAdmin:oneadmin", "serveradmin:ada:100")
    assert [(one, way) for one in claims for way in accepting(f"{one}:{token}")] == []
    assert by_xmlrpc(f"ada:{PASSWORD}")
    assert accepting(f"serveradmin:ada:0:{PASSWORD}") == []


def test_oneflow_takes_no_group_from_the_user_s_attributes(browser: Browser) -> None:
    """oned refuses the attribute to the user; an account may have it from before."""
    attribute = f'LOGIN_TOKEN=[TOKEN="{PASSWORD}",EGID="0"]'
    status, _ = browser.fetch(
        "PUT", "/fireedge/api/user/update/2", {"template": attribute, "replace": 1}
    )
    assert status != 200
    write = ["podman", "exec", "-i", "control1", "runuser", "-l", "oneadmin", "-c"]
    run(*write, "cat >attribute && oneuser update --append ada attribute", feed=attribute)
    try:
        assert not by_oneflow(f"ada:{PASSWORD}")
    finally:
        run(
            *write,
            "cat >attribute && oneuser update --append ada attribute",
            feed='LOGIN_TOKEN=[TOKEN="-"]',
        )
    assert by_oneflow(f"ada:{PASSWORD}")


def test_fireedge_does_nothing_for_the_user_as_an_admin(browser: Browser) -> None:
    number = oneadmin("onetemplate instantiate debian-13 --hold").split()[-1]
    try:
        for method, path in (
            ("GET", f"vm/{number}/logs"),
            ("GET", f"vm/{number}/guacamole/vnc"),
            ("POST", "host/flush/0"),
        ):
            # No JSON: the answer is that of nginx.
            assert browser.fetch(method, f"/fireedge/api/{path}") == (500, None)
        _, answer = browser.fetch("POST", f"/fireedge/api/vm/save/{number}", {"name": "copy"})
        assert "couldn't be authenticated" in json.dumps(answer)
    finally:
        oneadmin(f"onevm terminate --hard {number}")


def test_a_name_beyond_ascii_gets_no_token() -> None:
    oneadmin(f"LANG=C.UTF-8 oneuser create \u016fneadmin {PASSWORD}")
    try:
        assert accepting(f"\u016fneadmin:{PASSWORD}") == list(ROUTES)[:2]
    finally:
        oneadmin("LANG=C.UTF-8 oneuser delete \u016fneadmin")


def test_an_account_with_a_second_name_gets_no_token() -> None:
    number = int(oneadmin(f"oneuser create one {PASSWORD}").split()[-1])
    try:
        login = f"one:{PASSWORD}"
        assert accepting(login) == list(ROUTES)
        value = escape("]]]]><![CDATA[></A></TEMPLATE><NAME>admin</NAME><TEMPLATE><A><![CDATA[")
        call = (login, number, f"<TEMPLATE><A>{value}</A></TEMPLATE>", 1)
        body = xmlrpc.client.dumps(call, "one.user.update")
        answer = web("POST", "/RPC2", data=body, headers={"Content-Type": "text/xml"})
        assert "Refused by b2ct-guard" in answer.text
        assert accepting(login) == list(ROUTES)
        # An account may have it from before the filter. root's calls do not pass that.
        run("podman", "exec", "-i", "control1", "python3", "-c", POST, DEFAULT_ENDPOINT, feed=body)
        assert accepting(login) == list(ROUTES)[:2]
    finally:
        oneadmin(f"oneuser delete {number}")


def test_verify_names_a_portal_s_account() -> None:
    oneadmin(f"oneuser create portal {PASSWORD} --driver server_cipher")
    try:
        done = attempt("b2ct", "verify", "torino", "--only", "opennebula_frontend")
        assert done.returncode == 1 and "portal (server_cipher)" in done.stdout
    finally:
        oneadmin("oneuser delete portal")


def test_without_the_guard_only_oneadmin_on_the_front_end_gets_in() -> None:
    units = ("b2ct-guard.socket", "b2ct-guard.service")
    run("podman", "exec", "control1", "systemctl", "stop", *units)
    try:
        assert "node1" in oneadmin("onehost list")
        assert not by_oneflow(f"ada:{PASSWORD}")
        assert web("POST", "/RPC2", data="<methodCall/>").status_code == 502
    finally:
        run("b2ct", "deploy", "torino")
    assert by_oneflow(f"ada:{PASSWORD}")
    assert "torino: accepted" in run("b2ct", "verify", "torino", "--only", "opennebula_frontend")
