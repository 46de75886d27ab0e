"""Follow the how-to pages on appliances and persistent volumes, on a site from `b2ct new`.

In a persistent session, a run resumes at the failed step.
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
from tests.opennebula.first_site import (
    FOLDER,
    FRONTEND_IP,
    code_block,
    edit_site,
    oneadmin,
    run,
    run_on,
    run_unchecked,
)
from tests.opennebula.reader import accept_host_key, configure_ssh, run_commands
from tests.opennebula.steps import in_order
from tests.support.pages import section
from tests.support.waiting import until

MARKETPLACE_DOCS = section("optional/share-images-and-volumes.md", "Let users publish appliances")
VOLUME_DOCS = section("optional/share-images-and-volumes.md", "Keep data on a persistent volume")
PUBLISH_COMMANDS, ENDORSE_COMMAND, BOOT_COMMANDS, TRY_COMMANDS = (
    code_block(MARKETPLACE_DOCS, "sh", index) for index in range(4)
)
MARKETPLACE_DIR = "/var/lib/one/marketplace"
GROUPS = {"anna": ["physics", "users"], "bob": ["users"]}
SOFTWARE_MARKER = "installed by anna"
VOLUME_CONTENT = "the results of a year"
#: The offset lies beyond the small guest's system. Two disks of this size fit into the marketplace.
MARKER_OFFSET_MIB = 44
DISK_SIZE_MIB = 45
READY = "1"
LOCKED = "2"
ERROR = "3"
DISABLED = "4"


def as_user(name: str, command: str) -> str:
    """Run a command as an OpenNebula user, through nginx and the XML-RPC filter."""
    login = f"echo {name}:password-of-{name} >/tmp/{name}"
    variables = f"export ONE_AUTH=/tmp/{name} ONE_XMLRPC=https://{FRONTEND_IP}/RPC2"
    return run_on("control1", f"exec 2>&1 </dev/null; {login}; {variables}; {command}")


def object_field(kind: str, name: str, path: str) -> str:
    """Return the text at ``path`` in the XML of an OpenNebula object."""
    return ElementTree.fromstring(oneadmin(f"one{kind} show --xml {name}")).findtext(path, "")


def wait_for_state(kind: str, name: str, state: str, path: str = "STATE") -> None:
    """Wait until the XML field ``path`` of an OpenNebula object has the value ``state``."""
    until(
        f"{name} has the {path} {state}", lambda: object_field(kind, name, path) == state, pause_s=5
    )


def run_in_guest(vm: str, command: str) -> subprocess.CompletedProcess[str]:
    options = ("StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=60")
    login = f"root@{object_field('vm', vm, 'TEMPLATE/NIC/IP')}"
    return run_unchecked("ssh", *(f"-o{option}" for option in options), login, command)


def retry_in_guest(vm: str, command: str) -> None:
    """Repeat a command in a VM until it succeeds."""
    until(f"{vm} runs {command}", lambda: not run_in_guest(vm, command).returncode, pause_s=8)


def download(url: str) -> str:
    """Fetch a URL anonymously into the file ``download``, and return the HTTP status."""
    options = ("--silent", "--noproxy", "*", "--cacert", "ca.pem", "--output", "download")
    return run("curl", *options, "--write-out", "%{http_code}", url)


def assert_is_served() -> None:
    """Assert that the appliance "analysis" can be downloaded and has the right MD5 sum."""
    url = object_field("marketapp", "analysis", "SOURCE")
    until("it is served", lambda: download(url) == "200", pause_s=3)
    digest = hashlib.md5((FOLDER / "download").read_bytes(), usedforsecurity=False)
    assert digest.hexdigest() == object_field("marketapp", "analysis", "MD5")


def endorse_command() -> str:
    """Return the documented endorse command, with this test's appliance ID and folder."""
    appliance_id = object_field("marketapp", "analysis", "ID")
    return ENDORSE_COMMAND.strip().replace("42", appliance_id).replace("/srv/www/", "")


def configure_site(site: dict) -> None:
    """Add the documented marketplace and volume settings, two users and backups to the site."""
    cloud = site["opennebula"]
    site["site"]["accepted_risks"] = ["public_appliances"]
    site["marketplace"] = yaml.safe_load(code_block(MARKETPLACE_DOCS, "yaml"))["marketplace"] | {
        "size": "100MiB"
    }
    cloud |= yaml.safe_load(code_block(VOLUME_DOCS, "yaml"))["opennebula"]
    for name, groups in GROUPS.items():
        attributes = {"SSH_PUBLIC_KEY": first_site.admin_public_key()}
        cloud["users"][name] = {"groups": groups, "attributes": attributes}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    cloud["templates"]["debian-13"]["attributes"] |= {"MEMORY": 256, "CPU": 0.1}
    cloud["templates"]["debian-13"]["attributes"]["DISK"][0]["SIZE"] = DISK_SIZE_MIB
    # Without their drivers, oned does not contact the public marketplaces.
    cloud["settings"] = {"MARKET_MAD": {"ARGUMENTS": "-t 15 -m http"}}
    del cloud["test_template"]  # the small guest cannot be measured
    site["backup"] = {"repository": str(FOLDER / "backups")}


def write_site() -> None:
    """Create the site from scratch, with its secrets, a small guest image and a signing key."""
    if FOLDER.exists():
        shutil.rmtree(FOLDER)
    first_site.create_site("10.89.0.200-10.89.0.249")
    edit_site(configure_site)
    passwords = {name: f"password-of-{name}" for name in GROUPS}
    vault = {"vault_backup_password": f"{secrets.token_hex(8)}x"}
    first_site.add_to_vault(vault | {"vault_opennebula_user_passwords": passwords})
    small_guest.build(FOLDER / "guest.qcow2")
    os.environ["B2CT_TEST_OPENNEBULA_IMAGE"] = str(FOLDER / "guest.qcow2")
    first_site.add_image()
    run("minisign", "-G", "-W", "-s", "torino.key", "-p", "torino.pub")
    configure_ssh()
    for address in (FRONTEND_IP, "10.89.0.21"):
        accept_host_key(address)


def deploy() -> None:
    """Deploy the site, and fetch its CA certificate for the downloads."""
    run_commands("b2ct deploy torino")
    run("podman", "cp", "control1:/etc/b2ct/tls/ca.pem", FOLDER / "ca.pem")


def prepare_disk() -> None:
    """Start the VM "builder", and write a marker to its disk in place of real software."""
    as_user("anna", "onetemplate instantiate debian-13 --name builder")
    retry_in_guest(
        "builder",
        f"echo {SOFTWARE_MARKER} | dd of=/dev/vda bs=1M seek={MARKER_OFFSET_MIB} conv=fsync",
    )


def write_to_volume() -> None:
    """Create and attach a persistent volume, write to it, and detach it, as documented."""
    create, attach = code_block(VOLUME_DOCS, "sh").splitlines()
    as_user("anna", create)
    wait_for_state("image", "results", READY)
    as_user("anna", attach)
    retry_in_guest(
        "builder", f"test -b /dev/vdb && echo {VOLUME_CONTENT} | dd of=/dev/vdb conv=fsync"
    )
    wait_for_state("vm", "builder", "3", "LCM_STATE")
    as_user("anna", code_block(VOLUME_DOCS, "sh", 1).splitlines()[0])
    wait_for_state("image", "results", READY)


def publish() -> None:
    """Save the builder's disk and publish it as the appliance "analysis", as documented."""
    power_off, save, create = PUBLISH_COMMANDS.splitlines()
    as_user("anna", f"{power_off} --hard")  # the small guest ignores ACPI
    wait_for_state("vm", "builder", "8")
    as_user("anna", save)
    wait_for_state("image", "my-analysis", READY)
    as_user("anna", create)
    wait_for_state("marketapp", "analysis", READY)
    as_user("anna", "onevm terminate --hard builder")


def download_without_login() -> None:
    """Check that anyone can download the appliance, but cannot list the marketplace folder."""
    assert_is_served()
    assert download(f"https://{FRONTEND_IP}/marketplace/") == "403"


def refuse_other_groups_and_images() -> None:
    """Check that bob's group cannot publish, and that anna cannot publish bob's image."""
    created = as_user("bob", "oneimage create --name private -d 1 --type DATABLOCK --size 1")
    create = f"! onemarketapp create --name private --image {created.split()[-1]} -m community"
    assert "Not authorized" in as_user("bob", create)
    assert "one image that you own" in as_user("anna", create)


def try_as_another_user() -> None:
    """As bob, create an image from the appliance's URL before it is endorsed."""
    url = object_field("marketapp", "analysis", "SOURCE")
    as_user("bob", TRY_COMMANDS.replace("SOURCE", url))
    wait_for_state("image", "candidate", READY)


def refuse_when_full() -> None:
    """Check that publishing fails and leaves no file when the marketplace lacks free space.

    The marketplace has 100 MiB, too little for the 1 GiB volume "results".
    """
    before = run_on("control1", f"ls {MARKETPLACE_DIR}")
    as_user("anna", "onemarketapp create --name large --image results --marketplace community")
    wait_for_state("marketapp", "large", ERROR)
    assert "the marketplace has only" in object_field("marketapp", "large", "TEMPLATE/ERROR")
    assert run_on("control1", f"ls {MARKETPLACE_DIR}") == before
    as_user("anna", "onemarketapp delete large")


def crash_while_publishing() -> None:
    """Kill oned during an upload; deleting the appliance must remove the partial copy."""
    before = run_on("control1", f"ls -A {MARKETPLACE_DIR}")
    # The lock blocks the driver, so the test itself creates the partial copy.
    run_on("control1", f"systemd-run --unit=hold-lock flock {MARKETPLACE_DIR}/.lock sleep infinity")
    oneadmin(f"mkdir {MARKETPLACE_DIR}/.incoming && touch {MARKETPLACE_DIR}/.incoming/partial")
    as_user("anna", "onemarketapp create --name spare --image my-analysis --marketplace community")
    run_on("control1", "systemctl kill --signal=KILL opennebula")
    run_on("control1", "systemctl stop hold-lock; systemctl restart opennebula")
    until("oned answers", lambda: "spare" in as_user("anna", "onemarketapp list || :"), pause_s=3)
    assert object_field("marketapp", "spare", "STATE") == LOCKED
    as_user("anna", "onemarketapp delete spare")
    until(
        "the copy is gone",
        lambda: run_on("control1", f"ls -A {MARKETPLACE_DIR}") == before,
        pause_s=3,
    )
    wait_for_state("image", "my-analysis", READY)


def delete_appliance() -> None:
    """Publish a second appliance, and check that deleting it removes its file."""
    before = run_on("control1", f"ls {MARKETPLACE_DIR}")
    as_user("anna", "onemarketapp create --name spare --image my-analysis --marketplace community")
    wait_for_state("marketapp", "spare", READY)
    as_user("anna", "onemarketapp delete spare")
    until(
        "its file is gone", lambda: run_on("control1", f"ls {MARKETPLACE_DIR}") == before, pause_s=3
    )


def endorse() -> None:
    """Endorse the appliance, and check the signature and the checksum of the stored image."""
    run_commands(endorse_command())
    assert "anna, endorsed by torino" in run_commands("b2ct image list images")
    checksum_file = max((FOLDER / "images").glob("SHA256SUMS-*"))
    (signature,) = (FOLDER / "images").glob("*.minisig")
    run("minisign", "-V", "-p", "torino.pub", "-m", checksum_file, "-x", signature)
    stored_checksum = run_on("control1", f"sha256sum {object_field('image', 'analysis', 'SOURCE')}")
    assert stored_checksum.split()[0] in checksum_file.read_text()


def boot_as_another_user() -> None:
    """Boot the endorsed image as bob, and find anna's marker on its disk."""
    as_user("bob", BOOT_COMMANDS)
    retry_in_guest("trial", "true")
    assert (
        SOFTWARE_MARKER
        in run_in_guest("trial", f"dd if=/dev/vda bs=1M skip={MARKER_OFFSET_MIB} count=1").stdout
    )


def read_volume_in_another_vm() -> None:
    """Give anna's persistent volume to bob, attach it to his VM, and check its content."""
    oneadmin("oneimage chown results bob users")
    as_user("bob", code_block(VOLUME_DOCS, "sh", 1).splitlines()[1])
    retry_in_guest("trial", "test -b /dev/vdb")
    assert run_in_guest("trial", f"head -c {len(VOLUME_CONTENT)} /dev/vdb").stdout == VOLUME_CONTENT


def ban_publisher() -> None:
    """Ban anna, and check that her appliance can no longer be downloaded, booted or endorsed."""
    as_user("anna", "onemarketapp lock analysis")
    assert "b2ct image revoke" in run_commands("b2ct user ban torino anna")
    wait_for_state("marketapp", "analysis", DISABLED)
    assert download(object_field("marketapp", "analysis", "SOURCE")) == "404"
    assert "Not authorized" in as_user("bob", f"! {BOOT_COMMANDS}")
    assert "is banned" in run_commands(f"! {endorse_command()}")
    as_user("bob", "onevm terminate --hard trial")


def lift_ban() -> None:
    """Unban anna, and check that her appliance can be downloaded and endorsed again."""
    run_commands("b2ct user unban torino anna")
    as_user("anna", "onemarketapp enable analysis")
    assert_is_served()
    run_commands(endorse_command())
    assert object_field("image", "analysis", "PERMISSIONS/OTHER_U") == "1"
    assert len(list((FOLDER / "images").glob("*.qcow2"))) == 1


def downloads_follow_oned_unit() -> None:
    """Check that downloads stop and resume with the unit opennebula.

    In a failover, an HA pair stops and starts only this unit. nginx may have another UID on the
    other node, so the start must restore the ACL that lets it read the files.
    """
    url = object_field("marketapp", "analysis", "SOURCE")
    run_on("control1", "systemctl stop opennebula")
    assert download(url) == "404"
    run_on("control1", "setfacl --remove-all /var/lib/one; chmod 750 /var/lib/one")
    run_on("control1", "systemctl start opennebula")
    until("it is served again", lambda: download(url) == "200", pause_s=3)


def back_up() -> None:
    first_site.backup("--init")


def verify_reports_lost_files() -> None:
    """Delete the marketplace files, and check that `b2ct verify` reports the loss."""
    run_on("control1", f"rm -r {MARKETPLACE_DIR}")
    state = "cat /run/b2ct-marketplace/state.json"
    until("the loss is noticed", lambda: "has no file" in run_on("control1", state), pause_s=3)
    assert "has no file" in run_commands("! b2ct verify torino control1 --only marketplace")


def restore() -> None:
    """Restore the marketplace from the backup, and check that the appliance is served again."""
    run_commands("b2ct restore torino --only marketplace")
    assert_is_served()


def verify() -> None:
    run_commands("b2ct verify torino")


def revoke() -> None:
    """Revoke the endorsed image, and check that `b2ct verify` reports the copy still in use."""
    (image,) = json.loads(run("b2ct", "image", "list", "images", "--json"))
    run_commands(f"b2ct image revoke {image['name']} images --key torino.key --reason outdated")
    assert "was revoked" in run_commands("! b2ct verify torino control1 --only revoked_images")
    oneadmin("oneimage delete analysis")


def remove_marketplace_setting() -> None:
    """Deploy without the marketplace setting; downloads and publishing must stop."""
    edit_site(lambda site: site.pop("marketplace", None))
    run_commands("b2ct deploy torino")
    assert download(object_field("marketapp", "analysis", "SOURCE")) == "404"
    assert "Not authorized" in as_user("anna", f"! {PUBLISH_COMMANDS.splitlines()[-1]}")


def prune() -> None:
    """Prune the marketplace with its data, and check that no file or object of it remains."""
    run_commands("b2ct prune torino --consent --delete-data control1:data:marketplace")
    assert run_on("control1", f"ls -A {MARKETPLACE_DIR}") == ""
    assert "marketplace" not in run_on(
        "control1", "ls /usr/local/sbin /etc/systemd/system /etc/b2ct"
    )
    assert "community" not in oneadmin("onemarket list --xml; onemarketapp list --xml")


test_step = in_order(
    *(write_site, deploy, prepare_disk, write_to_volume, publish, download_without_login),
    *(refuse_other_groups_and_images, try_as_another_user, refuse_when_full),
    *(crash_while_publishing, delete_appliance),
    *(
        endorse,
        boot_as_another_user,
        read_volume_in_another_vm,
        ban_publisher,
        lift_ban,
        downloads_follow_oned_unit,
    ),
    *(
        back_up,
        verify_reports_lost_files,
        restore,
        verify,
        revoke,
        remove_marketplace_setting,
        prune,
    ),
)
