"""The page "Your first year" with the real OpenNebula; then a backup from before its upgrade.

The tests run in their order, on one site. The commands come from the page.
"""

from __future__ import annotations

import re
import secrets
import shlex
from collections.abc import Iterator
from xml.etree import ElementTree

import pytest

from b2ct.model.opennebula.lines import NEWEST
from tests.opennebula import first_site, which
from tests.opennebula.first_site import FOLDER, FRONT, SITE, attempt, oneadmin, run
from tests.opennebula.reader import (
    Reader,
    accept_host_key,
    begin,
    enter,
    enter_and_follow,
    lose_the_control_node,
    use_ssh,
)
from tests.support.waiting import until

NODES = {"control1": FRONT, "node1": "10.89.0.21", "node2": "10.89.0.22"}
COUNT = FOLDER / "count"
#: The machine that no backup has.
NEWER = FOLDER / "newer.xml"
#: Not in site.yml, so only onecfg can carry it from one release to the next.
OWN_SETTING = "MAX_BACKUPS_HOST = 3"


@pytest.fixture
def page(request: pytest.FixtureRequest) -> Iterator[Reader]:
    """The step of the page whose number is in the name of the test."""
    reader = Reader("your-first-year.md", int(request.node.name.split("_")[1]))
    yield reader
    assert request.session.testsfailed or not reader.blocks, "the page has further commands"


@pytest.fixture(autouse=True)
def after_no_failure(request: pytest.FixtureRequest) -> None:
    if request.session.testsfailed:
        pytest.skip("an earlier step has failed")


def shown(machine: str, path: str) -> str:
    return ElementTree.fromstring(oneadmin(f"onevm show --xml {machine}")).findtext(path, "")


def host_of(machine: str) -> str:
    return shown(machine, "HISTORY_RECORDS/HISTORY[last()]/HOSTNAME")


def wait_for(machine: str) -> None:
    def runs() -> bool:
        assert not (error := shown(machine, "USER_TEMPLATE/ERROR")), error
        return shown(machine, "LCM_STATE") == "3"

    until(f"{machine} runs", runs, pause_s=3)


def on(node: str, command: str) -> str:
    return run("podman", "exec", node, "sh", "-c", command).strip()


def guests() -> dict[str, str]:
    """Return the node of each guest that libvirt runs."""
    found = [
        (one, node) for node in list(NODES)[1:] for one in on(node, "virsh list --name").split()
    ]
    assert len(dict(found)) == len(found), f"a guest runs twice: {found}"
    return dict(found)


def each_node(command: str) -> list[str]:
    return [on(node, command) for node in NODES]


def change_site(old: str, new: str) -> None:
    text = (SITE / "site.yml").read_text()
    assert text.count(old) == 1
    (SITE / "site.yml").write_text(text.replace(old, new))


def start_count() -> None:
    page = Reader("your-first-year.md", 1)
    (address,) = re.findall(r'ETH0_IP="(.*)"', page.enter())
    accept_host_key(address)
    until("ssh takes the key", lambda: not attempt("ssh", f"debian@{address}", "true").returncode)
    begin(page.take().replace("ADDRESS", address), COUNT)
    assert not page.blocks
    assert_it_counts()


def assert_it_counts() -> None:
    """Only one connection writes there, and it would not survive a restart of the guest."""
    before = COUNT.read_text().count(" UTC ")
    until("hello counts", lambda: COUNT.read_text().count(" UTC ") > before + 1, pause_s=1)


def assert_it_is_upgraded() -> None:
    assert f"OpenNebula {NEWEST.name}." in oneadmin("oned --version")
    assert OWN_SETTING in on("control1", "cat /etc/one/oned.conf").splitlines()

    def drivers() -> list[str]:
        hosts = ElementTree.fromstring(oneadmin("onehost list --xml"))
        return [one.findtext("TEMPLATE/VERSION", "")[:3] for one in hosts]

    # A host reports its drivers' version every ten minutes (SYSTEM_HOST in monitord.conf).
    until("the hosts have the new drivers", lambda: drivers() == [NEWEST.name] * 2, 1200, pause_s=3)


def assert_it_is_restored(said: str) -> None:
    newer = ElementTree.parse(NEWER)
    node = guests()[f"one-{newer.findtext('ID')}"]
    assert f"VM {newer.findtext('ID')} is unknown to OpenNebula: it runs on {node}" in said
    assert_it_counts()
    assert shown("hello", "LCM_STATE") == "3"
    # It has the image, the key and the drivers to start a machine.
    number = oneadmin("onetemplate instantiate debian-13 --memory 256").split()[-1]
    wait_for(number)
    assert int(number) > int(newer.findtext("ID", ""))
    assert shown(number, "TEMPLATE/NIC/IP") != newer.findtext("TEMPLATE/NIC/IP")
    oneadmin(f"onevm terminate --hard {number}")
    until("it is gone", lambda: shown(number, "STATE") == "6", pause_s=3)
    assert_it_is_upgraded()


def test_the_site_of_the_first_tutorial_has_an_older_line() -> None:
    first_site.new("10.89.0.200-10.89.0.249", hypervisors=2)
    change_site(f'version: "{NEWEST.name}"', f'version: "{which.oldest_line()}"')
    # Debian's own image has this user.
    change_site("CONTEXT: {", "CONTEXT: {USERNAME: debian, ")
    first_site.add_image()
    use_ssh()
    for address in NODES.values():
        accept_host_key(address)


def test_the_containers_share_no_control_groups() -> None:
    """Otherwise one node's systemd removes the groups of another's units."""
    inits = run("podman", "inspect", "--format=/proc/{{.State.Pid}}/cgroup", *NODES).split()
    groups = run("grep", "--no-filename", "^0::", *inits).split()
    assert len(set(groups)) == len(NODES), groups


def test_it_is_deployed() -> None:
    enter("b2ct deploy torino")
    assert f"OpenNebula {which.oldest_line()}." in oneadmin("oned --version")
    assert which.oldest_line() != NEWEST.name
    name = OWN_SETTING.partition(" ")[0]
    on("control1", f"sed -i 's/^{name} .*/{OWN_SETTING}/' /etc/one/oned.conf")
    oneadmin("onetemplate instantiate debian-13 --name hello --hold && onevm deploy hello node1")
    wait_for("hello")


def test_1_a_machine_counts() -> None:
    start_count()


def test_2_the_site_is_well(page: Reader) -> None:
    said = page.enter()
    assert said.splitlines()[-1] == page.quotes("torino is healthy.")
    assert "backup" in said


def test_3_a_backup(page: Reader) -> None:
    with (SITE / "site.yml").open("a") as file:
        file.write(page.take())
    line = f"{page.quotes('vault_backup_password')}: {secrets.token_hex(8)}x"
    editor = shlex.join(["sed", "-i", f"$a {line}"])
    enter(f"EDITOR={shlex.quote(editor)} {page.quotes('b2ct vault edit torino')}")
    assert f"OpenNebula {which.oldest_line()}." in page.enter()


def test_4_a_repair(page: Reader) -> None:
    for node in ("node2", "node1"):
        page.enter()
        assert [host_of("hello"), *guests().values()] == [node, node]
        assert_it_counts()


def test_5_updates(page: Reader) -> None:
    questions = "dpkg-query --show hello", "cat /proc/sys/kernel/random/boot_id"
    before = {answer for one in questions for answer in each_node(one)}
    enter_and_follow(page.take(), 1, "start")
    assert not before & {answer for one in questions for answer in each_node(one)}
    assert host_of("hello") == "node1"
    assert_it_counts()


def test_6_an_upgrade_and_new_keys(page: Reader) -> None:
    upgrade = page.take()
    assert "nothing to do" in enter(upgrade).lower()
    change_site(f'version: "{which.oldest_line()}"', f'version: "{NEWEST.name}"')
    assert "b2ct upgrade" in enter(f"! {page.quotes('b2ct deploy')} torino")
    enter(upgrade)
    assert_it_is_upgraded()
    assert_it_counts()

    def keys() -> set[str]:
        of_oneadmin = oneadmin("cat .ssh/id_rsa.pub")
        return {of_oneadmin, *each_node("cat /etc/ssh/ssh_host_ed25519_key.pub")}

    before = keys()
    page.enter()
    assert not before & keys()
    page.enter()
    assert_it_counts()


def test_7_a_power_cut(page: Reader) -> None:
    # Until then a container's network stays, and refuses connections like a node that is alive.
    enter_and_follow(page.take(), 0, "container", "cleanup")
    until("all are off", lambda: not {*NODES} & {*run("podman", "ps").split()}, pause_s=2)
    asked = FOLDER / "startup"
    startup = begin(page.take(), asked)
    until("it asks", lambda: "switch on" in asked.read_text() or startup.poll() is not None)
    run("podman", "start", *NODES)
    assert startup.wait() == 0, asked.read_text()
    start_count()


def test_8_the_control_node_dies(page: Reader) -> None:
    page.enter()
    wait_for("newer")
    NEWER.write_text(oneadmin("onevm show --xml newer"))
    lose_the_control_node("first_year")
    assert_it_is_restored(page.enter())
    enter(page.quotes("b2ct backup torino"))


def test_the_backup_from_before_the_upgrade_is_restored() -> None:
    listed = enter("b2ct backup list torino")
    (backup,) = re.findall(rf"(?m)^(\w+) .*\n.*OpenNebula {which.oldest_line()}\.", listed)
    lose_the_control_node("first_year")
    said = enter(f"b2ct restore torino --backup {backup}")
    assert "cannot migrate" not in said and "fsck" not in said
    assert_it_is_restored(said)


def test_the_restored_cloud_moves_the_machine() -> None:
    enter("b2ct node drain torino node1")
    assert host_of("hello") == guests()["one-0"] == "node2"
    assert_it_counts()
