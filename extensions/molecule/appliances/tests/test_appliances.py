"""The how-to pages on appliances and persistent volumes, on a site from `b2ct new`.

In a session that stays, a run resumes at the failed step.
"""

from __future__ import annotations

import hashlib
import json
import os
import secrets
import shutil
import subprocess
from xml.etree import ElementTree

import yaml

from tests.opennebula import first_site, small_guest
from tests.opennebula.first_site import FOLDER, FRONT, attempt, block, edit_site, on, oneadmin, run
from tests.opennebula.reader import accept_host_key, enter, use_ssh
from tests.opennebula.steps import in_order
from tests.support.pages import section
from tests.support.waiting import until

MARKET = section("optional/share-images-and-volumes.md", "Let users publish appliances")
VOLUMES = section("optional/share-images-and-volumes.md", "Keep data on a persistent volume")
PUBLISH, ENDORSE, BOOT, TRY = (block(MARKET, "sh", number) for number in range(4))
FILES = "/var/lib/one/marketplace"
GROUPS = {"anna": ["physics", "users"], "bob": ["users"]}
SOFTWARE = "installed by anna"
RESULTS = "the results of a year"
#: In MiB. The offset is beyond the small guest's system; two such disks fit into the marketplace.
OFFSET = 44
DISK_SIZE = 45
READY = "1"
LOCKED = "2"
ERROR = "3"
DISABLED = "4"


def as_user(name: str, command: str) -> str:
    """Run a command that reaches oned through nginx and the filter."""
    login = f"echo {name}:password-of-{name} >/tmp/{name}"
    variables = f"export ONE_AUTH=/tmp/{name} ONE_XMLRPC=https://{FRONT}/RPC2"
    return on("control1", f"exec 2>&1 </dev/null; {login}; {variables}; {command}")


def shown(kind: str, name: str, path: str) -> str:
    return ElementTree.fromstring(oneadmin(f"one{kind} show --xml {name}")).findtext(path, "")


def wait_for(kind: str, name: str, state: str, path: str = "STATE") -> None:
    until(f"{name} has the {path} {state}", lambda: shown(kind, name, path) == state, pause_s=5)


def in_guest(vm: str, command: str) -> subprocess.CompletedProcess[str]:
    options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=60")
    login = f"root@{shown('vm', vm, 'TEMPLATE/NIC/IP')}"
    return attempt("ssh", *(f"-o{option}" for option in options), login, command)


def once_it_works(vm: str, command: str) -> None:
    until(f"{vm} runs {command}", lambda: not in_guest(vm, command).returncode, pause_s=8)


def download(url: str) -> str:
    """Fetch a file without a login, and return the status."""
    options = ("--silent", "--noproxy", "*", "--cacert", "ca.pem", "--output", "download")
    return run("curl", *options, "--write-out", "%{http_code}", url)


def assert_is_served() -> None:
    url = shown("marketapp", "analysis", "SOURCE")
    until("it is served", lambda: download(url) == "200", pause_s=3)
    digest = hashlib.md5((FOLDER / "download").read_bytes(), usedforsecurity=False)
    assert digest.hexdigest() == shown("marketapp", "analysis", "MD5")


def endorse_command() -> str:
    appliance_id = shown("marketapp", "analysis", "ID")
    return ENDORSE.strip().replace("42", appliance_id).replace("/srv/www/", "")


def describe_site(site: dict) -> None:
    cloud = site["opennebula"]
    site["marketplace"] = yaml.safe_load(block(MARKET, "yaml"))["marketplace"] | {"size": "100MiB"}
    cloud |= yaml.safe_load(block(VOLUMES, "yaml"))["opennebula"]
    for name, groups in GROUPS.items():
        attributes = {"SSH_PUBLIC_KEY": first_site.admin_public_key()}
        cloud["users"][name] = {"groups": groups, "attributes": attributes}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    cloud["templates"]["debian-13"]["attributes"] |= {"MEMORY": 256, "CPU": 0.1}
    cloud["templates"]["debian-13"]["attributes"]["DISK"][0]["SIZE"] = DISK_SIZE
    # Without their drivers, oned does not contact the public marketplaces.
    cloud["settings"] = {"MARKET_MAD": {"ARGUMENTS": "-t 15 -m http"}}
    del cloud["test_template"]  # the small guest cannot be measured
    site["backup"] = {"repository": str(FOLDER / "backups")}


def write_site() -> None:
    if FOLDER.exists():
        shutil.rmtree(FOLDER)
    first_site.new("10.89.0.200-10.89.0.249")
    edit_site(describe_site)
    passwords = {name: f"password-of-{name}" for name in GROUPS}
    vault = {"vault_backup_password": f"{secrets.token_hex(8)}x"}
    first_site.add_to_vault(vault | {"vault_opennebula_user_passwords": passwords})
    small_guest.build(FOLDER / "guest.qcow2")
    os.environ["B2CT_TEST_OPENNEBULA_IMAGE"] = str(FOLDER / "guest.qcow2")
    first_site.add_image()
    run("minisign", "-G", "-W", "-s", "torino.key", "-p", "torino.pub")
    use_ssh()
    for address in (FRONT, "10.89.0.21"):
        accept_host_key(address)


def deploy() -> None:
    enter("b2ct deploy torino")
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", FOLDER / "ca.pem")


def prepare_disk() -> None:
    as_user("anna", "onetemplate instantiate debian-13 --name builder")
    once_it_works("builder", f"echo {SOFTWARE} | dd of=/dev/vda bs=1M seek={OFFSET} conv=fsync")


def write_to_volume() -> None:
    create, attach = block(VOLUMES, "sh").splitlines()
    as_user("anna", create)
    wait_for("image", "results", READY)
    as_user("anna", attach)
    once_it_works("builder", f"test -b /dev/vdb && echo {RESULTS} | dd of=/dev/vdb conv=fsync")
    wait_for("vm", "builder", "3", "LCM_STATE")
    as_user("anna", block(VOLUMES, "sh", 1).splitlines()[0])
    wait_for("image", "results", READY)


def publish() -> None:
    power_off, save, create = PUBLISH.splitlines()
    as_user("anna", f"{power_off} --hard")  # the small guest ignores ACPI
    wait_for("vm", "builder", "8")
    as_user("anna", save)
    wait_for("image", "my-analysis", READY)
    as_user("anna", create)
    wait_for("marketapp", "analysis", READY)
    as_user("anna", "onevm terminate --hard builder")


def download_without_login() -> None:
    assert_is_served()
    assert download(f"https://{FRONT}/marketplace/") == "403"


def refuse_other_groups_and_images() -> None:
    created = as_user("bob", "oneimage create --name private -d 1 --type DATABLOCK --size 1")
    create = f"! onemarketapp create --name private --image {created.split()[-1]} -m community"
    assert "Not authorized" in as_user("bob", create)
    assert "one image that you own" in as_user("anna", create)


def try_as_another_user() -> None:
    url = shown("marketapp", "analysis", "SOURCE")
    as_user("bob", TRY.replace("SOURCE", url))
    wait_for("image", "candidate", READY)


def refuse_when_full() -> None:
    before = on("control1", f"ls {FILES}")
    as_user("anna", "onemarketapp create --name large --image results --marketplace community")
    wait_for("marketapp", "large", ERROR)
    assert "the marketplace has only" in shown("marketapp", "large", "TEMPLATE/ERROR")
    assert on("control1", f"ls {FILES}") == before
    as_user("anna", "onemarketapp delete large")


def crash_while_publishing() -> None:
    before = on("control1", f"ls -A {FILES}")
    # The lock holds the driver up, so the test supplies the partial copy.
    on("control1", f"systemd-run --unit=hold-lock flock {FILES}/.lock sleep infinity")
    oneadmin(f"mkdir {FILES}/.incoming && touch {FILES}/.incoming/partial")
    as_user("anna", "onemarketapp create --name spare --image my-analysis --marketplace community")
    on("control1", "systemctl kill --signal=KILL opennebula")
    on("control1", "systemctl stop hold-lock; systemctl restart opennebula")
    until("oned answers", lambda: "spare" in as_user("anna", "onemarketapp list || :"), pause_s=3)
    assert shown("marketapp", "spare", "STATE") == LOCKED
    as_user("anna", "onemarketapp delete spare")
    until("the copy is gone", lambda: on("control1", f"ls -A {FILES}") == before, pause_s=3)
    wait_for("image", "my-analysis", READY)


def delete_appliance() -> None:
    before = on("control1", f"ls {FILES}")
    as_user("anna", "onemarketapp create --name spare --image my-analysis --marketplace community")
    wait_for("marketapp", "spare", READY)
    as_user("anna", "onemarketapp delete spare")
    until("its file is gone", lambda: on("control1", f"ls {FILES}") == before, pause_s=3)


def endorse() -> None:
    enter(endorse_command())
    assert "anna, endorsed by torino" in enter("b2ct image list images")
    signed = max((FOLDER / "images").glob("SHA256SUMS-*"))
    (signature,) = (FOLDER / "images").glob("*.minisig")
    run("minisign", "-V", "-p", "torino.pub", "-m", signed, "-x", signature)
    stored = on("control1", f"sha256sum {shown('image', 'analysis', 'SOURCE')}")
    assert stored.split()[0] in signed.read_text()


def boot_as_another_user() -> None:
    as_user("bob", BOOT)
    once_it_works("trial", "true")
    assert SOFTWARE in in_guest("trial", f"dd if=/dev/vda bs=1M skip={OFFSET} count=1").stdout


def read_volume_in_another_vm() -> None:
    oneadmin("oneimage chown results bob users")
    as_user("bob", block(VOLUMES, "sh", 1).splitlines()[1])
    once_it_works("trial", "test -b /dev/vdb")
    assert in_guest("trial", f"head -c {len(RESULTS)} /dev/vdb").stdout == RESULTS


def ban() -> None:
    as_user("anna", "onemarketapp lock analysis")
    assert "b2ct image revoke" in enter("b2ct user ban torino anna")
    wait_for("marketapp", "analysis", DISABLED)
    assert download(shown("marketapp", "analysis", "SOURCE")) == "404"
    assert "Not authorized" in as_user("bob", f"! {BOOT}")
    assert "is banned" in enter(f"! {endorse_command()}")
    as_user("bob", "onevm terminate --hard trial")


def lift_ban() -> None:
    enter("b2ct user unban torino anna")
    as_user("anna", "onemarketapp enable analysis")
    assert_is_served()
    enter(endorse_command())
    assert shown("image", "analysis", "PERMISSIONS/OTHER_U") == "1"
    assert len(list((FOLDER / "images").glob("*.qcow2"))) == 1


def follow_oned() -> None:
    """An HA pair stops and starts only this unit. Its other nginx may have another UID."""
    url = shown("marketapp", "analysis", "SOURCE")
    on("control1", "systemctl stop opennebula")
    assert download(url) == "404"
    on("control1", "setfacl --remove-all /var/lib/one; chmod 750 /var/lib/one")
    on("control1", "systemctl start opennebula")
    until("it is served again", lambda: download(url) == "200", pause_s=3)


def back_up() -> None:
    first_site.backup("--init")


def lose_files() -> None:
    on("control1", f"rm -r {FILES}")
    state = "cat /run/b2ct-marketplace/state.json"
    until("the loss is noticed", lambda: "has no file" in on("control1", state), pause_s=3)
    assert "has no file" in enter("! b2ct verify torino control1 --only marketplace")


def restore() -> None:
    enter("b2ct restore torino --only marketplace")
    assert_is_served()


def verify() -> None:
    enter("b2ct verify torino")


def revoke() -> None:
    (image,) = json.loads(run("b2ct", "image", "list", "images", "--json"))
    enter(f"b2ct image revoke {image['name']} images --key torino.key --reason outdated")
    assert "was revoked" in enter("! b2ct verify torino control1 --only revoked_images")
    oneadmin("oneimage delete analysis")


def remove_section() -> None:
    edit_site(lambda site: site.pop("marketplace", None))
    enter("b2ct deploy torino")
    assert download(shown("marketapp", "analysis", "SOURCE")) == "404"
    assert "Not authorized" in as_user("anna", f"! {PUBLISH.splitlines()[-1]}")


def prune() -> None:
    enter("b2ct prune torino --consent --delete-data control1:data:marketplace")
    assert on("control1", f"ls -A {FILES}") == ""
    assert "marketplace" not in on("control1", "ls /usr/local/sbin /etc/systemd/system /etc/b2ct")
    assert "community" not in oneadmin("onemarket list --xml; onemarketapp list --xml")


test_step = in_order(
    *(write_site, deploy, prepare_disk, write_to_volume, publish, download_without_login),
    *(refuse_other_groups_and_images, try_as_another_user, refuse_when_full),
    *(crash_while_publishing, delete_appliance),
    *(endorse, boot_as_another_user, read_volume_in_another_vm, ban, lift_ban, follow_oned),
    *(back_up, lose_files, restore, verify, revoke, remove_section, prune),
)
