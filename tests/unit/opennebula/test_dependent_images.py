"""Finding users' stored images that refer to other files, in files from the real qemu-img."""

import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.opennebula.dependent_images import StoredImage, find_dependent, users_files
from b2ct.remote.hosts import CommandResult
from b2ct.shared.node.client import Client
from b2ct.shared.node.pools import read_pool
from b2ct.shared.node.programs.storage_step import formats
from b2ct.shared.node.programs.storage_step.hosts import StepError
from b2ct.shared.node.programs.storage_step.step import Step
from tests.support.opennebula.fixtures import cloud  # noqa: F401 - a fixture


class PoolClient(Client):
    def pool(self, method):
        return list(read_pool(self.info, method, pytest.fail))


class LocalHosts:
    """The node ``dead`` does not answer, and every other one is this machine."""

    def run_each(self, commands, feed):
        ((node, command),) = commands.items()
        if node == "dead":
            return {node: CommandResult(-1, "", "no answer")}
        command = command.replace("runuser -u oneadmin -- ", "", 1)
        output = subprocess.check_output(command, shell=True, input=feed, text=True)
        return {node: CommandResult(0, output)}


def create(path: Path, options: str = "", disk_format: str = "qcow2") -> Path:
    path.parent.mkdir(exist_ok=True)
    command = ["qemu-img", "create", "-q", "-f", disk_format, *shlex.split(options), path, "1M"]
    subprocess.run(command, check=True)
    return path


def with_snapshot(path: Path, options_of_base: str = "") -> Path:
    """Create an image as the drivers leave it after a snapshot: a link to the end of a chain."""
    create(Path(f"{path}.snap/0"), options_of_base)
    path.symlink_to(create(Path(f"{path}.snap/1"), "-u -F qcow2 -b 0"))
    return path


def test_image_with_a_foreign_backing_or_data_file_is_listed_but_not_one_with_snapshots(tmp_path):
    backing = f"-u -F raw -b {tmp_path}/marker"
    files = [
        create(tmp_path / "plain"),
        with_snapshot(tmp_path / "with snapshot"),
        create(tmp_path / "overlay", backing),
        with_snapshot(tmp_path / "overlay with snapshot", backing),
        create(tmp_path / "split", f"-o data_file={tmp_path}/marker"),
        tmp_path / "elsewhere",
    ]
    images = {str(file): StoredImage(number, "qcow2") for number, file in enumerate(files)}
    images[str(create(tmp_path / "qed", backing, "qed"))] = StoredImage(6, "qed")
    images[str(create(tmp_path / "vmdk", "", "vmdk"))] = StoredImage(7, "vmdk")
    dependent = find_dependent(LocalHosts(), ["dead", "node1"], images)
    assert list(dependent.values()) == [[2, 3], [4], [5], [6]]
    assert dependent["no node can read its file"] == [5]


def test_users_image_is_cloned_only_with_a_header_of_its_recorded_format(tmp_path, monkeypatch):
    """QEMU opens a file in the recorded format, whatever else it looks like."""
    owner = fromstring("<ANY><ID>2</ID><UID>2</UID><GID>1</GID><GROUPS><ID>1</ID></GROUPS></ANY>")
    monkeypatch.setattr(formats, "oned_client", lambda: SimpleNamespace(info=lambda *_: owner))
    monkeypatch.setenv("QEMU_IMG", "qemu-img")

    def clone(file: Path, disk_format: str) -> None:
        fields = f"<PATH>{file}</PATH><FORMAT>{disk_format}</FORMAT><CLONING_ID>7</CLONING_ID>"
        step = Step("remotes/datastore/fs/clone", [])
        formats.use_format_of_image(step, fromstring(f"<IMAGE>{fields}</IMAGE>"), owner)

    for disk_format in ("qcow2", "vmdk", "vdi", "vpc"):
        clone(create(tmp_path / disk_format, "", disk_format), disk_format)
    (tmp_path / "text").write_text("marker")
    for file, disk_format in (
        (create(tmp_path / "qed", f"-u -F raw -b {tmp_path}/marker", "qed"), "qed"),
        (tmp_path / "text", "vmdk"),
        (tmp_path / "vdi", "vmdk"),
    ):
        with pytest.raises(StepError, match=r"image 7 .*refers? to other files"):
            clone(file, disk_format)


def test_only_non_admins_disks_that_are_not_raw_are_read(cloud):  # noqa: F811 - a fixture
    oned = PoolClient(cloud.oned.endpoint, str(cloud.auth_file))
    ada = oned.call("one.user.allocate", "ada", "her-own", "core", [1])
    admin = oned.call("one.user.allocate", "bea", "her-own", "core", [1, 0])
    for index, (owner, disk_format) in enumerate([(ada, "qcow2"), (ada, "raw"), (admin, "qcow2")]):
        cloud.run_ok(
            "image", name=f"disk-{index}", datastore="default", type="datablock", size=1,
            template={"FORMAT": disk_format},
        )  # fmt: skip
        oned.call("one.image.chown", index, owner, -1)
    source = oned.info("one.image.info", 0).findtext("SOURCE")
    assert users_files(oned) == {source: StoredImage(0, "qcow2")}
