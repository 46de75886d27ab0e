"""A mirror and further disks: all are chosen and judged before the installer gets one."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.data import data_folder
from b2ct.model import Site
from b2ct.render import NoHashes, el, render_node
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.arrays import members, volume
from tests.support.installers.known_servers import control1, stopped

pytestmark = pytest.mark.slow

SSD = {"type": "ssd"}
HDD = {"type": "hdd"}
MIRROR = {"raid": 1, "members": [{"serial": "SDA"}, {"serial": "SDB"}]}
DATA = {"raid": 5, "rule": HDD, "count": 4}
OWN = {"erase": "b2ct"}
ANYTHING = {"erase": "anything"}
SYSTEM_DISKS = ("sda", "sdb")
DATA_DISKS = ("sdc", "sdd", "sde", "sdf")
KEPT = volume("b2ct_data", "b2ct-keep-images")


@pytest.fixture
def console(machine):
    control1(machine)
    machine.cmdline("console=ttyS0,115200n8")
    return machine.console("ttyS0")


@pytest.fixture
def begin(machine, raw, console):
    """Start %pre of a node with these disks; return its kickstart."""

    def begin(disk=MIRROR, data=DATA, *, keep=False, shell="dash"):
        raw["nodes"]["control1"].pop("disk", None)
        images = {"size": "rest", "mount": "/srv", "disk": "data", "options": ["noatime"]}
        raw["hardware"]["control"] |= {
            "disk": disk,
            "disks": {"data": data},
            "volumes": {"root": {"size": "20GiB", "mount": "/"}, "images": images | {"keep": keep}},
        }
        site = Site.model_validate(raw)
        rendered = render_node(site, site.resolved["control1"], NoHashes())
        machine.start(script(rendered, "%pre"), shell)
        return rendered

    return begin


def add(machine, names, contents=(), gib=400):
    """Add disks: blank, or each with one partition that has its content."""
    for index, name in enumerate(names):
        machine.disk(name, gib, serial=name.upper(), rotational=name not in SYSTEM_DISKS,
                     by_path=f"path-{name}")  # fmt: skip
        if contents and contents[index]:
            machine.partition(name, 1, 300000, content=contents[index])


def erased(machine):
    ends = ["installing on", "Press Enter to leave"]
    assert machine.consoles["ttyS0"].expect.expect_exact(ends) == 0, machine.log()
    assert machine.finish() == 0, machine.log()
    return machine.written("storage.ks").split()[1].removeprefix("--only-use=")


@pytest.mark.parametrize("shell", SHELLS)
def test_blank_disks(machine, begin, shell):
    add(machine, SYSTEM_DISKS + DATA_DISKS)
    machine.disk("nvme0n1", 900, content=b"not ours")
    rendered = begin(shell=shell)
    assert erased(machine) == "sda,sdb,sdc,sdd,sde,sdf"
    assert machine.written("groups") == "b2ct 1 sda sdb\nb2ct_data 5 sdc sdd sde sdf\n"
    assert "--fsoptions=noatime" in machine.written("storage.ks")
    assert "\nmdadm\n" in rendered.text and not el.problems(rendered)


def test_the_last_member_has_data(machine, console, begin):
    """The system's consent is not the data disks', and no array is stopped before."""
    add(machine, SYSTEM_DISKS, [b"old", b"old"])
    add(machine, DATA_DISKS, [b"", b"", b"", b"a thesis"])
    machine.write("sys/block/sda/sda1/holders/md127", "")
    machine.program("mdadm", "")
    begin(MIRROR | ANYTHING)
    stopped(machine, console, "Disk sdf of control1 is not blank", "erase: blank")
    assert "mdadm" not in machine.calls()


@pytest.mark.parametrize("number", [3, 5])
def test_a_rule_matches_exactly_its_count(machine, console, begin, number):
    add(machine, (*SYSTEM_DISKS, *(*DATA_DISKS, "sdg")[:number]))
    begin()
    stopped(machine, console, f"disks.data of control1 must match 4, but matches {number}: sdc")


@pytest.mark.parametrize(
    ("disk", "data", "said"),
    [
        ({"raid": 1, "members": [{"serial": "SDA"}, {"by_path": "path-sda"}]}, {"serial": "SDB"},
         "by disk and by disk."),
        (MIRROR, {"by_path": "path-sda"}, "by disk and by disks.data."),
        ({"raid": 1, "rule": SSD, "count": 2}, {"raid": 0, "rule": {}, "count": 2},
         "by disk and by disks.data."),
    ],
)  # fmt: skip
def test_no_disk_is_chosen_twice(machine, console, begin, disk, data, said):
    add(machine, SYSTEM_DISKS)
    begin(disk, data)
    stopped(machine, console, "Disk sda of control1 is chosen twice", said)


def test_a_rule_leaves_out_named_disks(machine, begin):
    add(machine, SYSTEM_DISKS)
    begin({"rule": SSD}, {"serial": "SDA"})
    assert erased(machine) == "sdb,sda"
    assert "--boot-drive=sdb " in machine.written("storage.ks")


def test_a_member_is_too_small(machine, console, begin):
    add(machine, ("sda", *DATA_DISKS))
    add(machine, ["sdb"], gib=20)
    begin()
    stopped(machine, console, "Disk sdb ", "the volumes need")


@pytest.mark.parametrize("level", [0, 5, 6, 10])
def test_a_second_installation_knows_its_arrays_and_stops_them(machine, begin, level):
    add(machine, SYSTEM_DISKS, members("b2ct", 1, volume("b2ct")))
    add(machine, DATA_DISKS, members("b2ct_data", level, volume("b2ct_data"))[::-1])
    machine.write("sys/block/sdd/sdd1/holders/md127", "")
    machine.write("sys/block/md127/holders/dm-3", "")
    machine.write("sys/block/dm-3/dm/name", "b2ct_data-images\n")
    machine.program("mdadm", "")
    machine.program("dmsetup", "")
    begin(MIRROR | OWN, DATA | OWN)
    assert erased(machine) == "sda,sdb,sdc,sdd,sde,sdf"
    assert f"b2ct_data-images\nmdadm --stop {machine.root}/dev/md127\n" in machine.calls()


def test_the_array_of_another_site(machine, console, begin):
    add(machine, SYSTEM_DISKS)
    add(machine, DATA_DISKS, members("b2ct_data", 5, volume("b2ct_data", site="another")))
    begin(data=DATA | OWN)
    stopped(machine, console, "Disk sdc of control1 is not blank", "part of a RAID 5 with LVM")


def test_half_of_the_old_mirror_is_not_chosen(machine, console, begin):
    add(machine, SYSTEM_DISKS, members("b2ct", 1, volume("b2ct")))
    add(machine, DATA_DISKS)
    begin({"serial": "SDA"} | OWN)
    stopped(machine, console, "Another disk, sdb, holds a volume group b2ct already")


def test_kept_data_on_a_disk_that_has_changed_places(machine, console, begin):
    add(machine, SYSTEM_DISKS, [KEPT, volume("b2ct")])
    begin({"serial": "SDA"} | ANYTHING, {"serial": "SDB"} | ANYTHING, keep=True)
    stopped(machine, console, "it holds b2ct_data, with data to keep on: images")


def test_kept_data_that_site_yml_has_forgotten(machine, console, begin):
    add(machine, SYSTEM_DISKS)
    add(machine, DATA_DISKS, members("b2ct_data", 6, KEPT))
    begin(data=DATA | ANYTHING)
    stopped(machine, console, "Disk sdc has data to keep on: images")


@pytest.mark.parametrize("single", [False, True])
def test_a_kept_group_is_left_out_and_mounted(machine, begin, single):
    add(machine, SYSTEM_DISKS)
    add(machine, *((["sdc"], [KEPT]) if single else (DATA_DISKS, members("b2ct_data", 5, KEPT))))
    machine.write("sys/block/sdc/sdc1/holders/md127", "")
    rendered = begin(data={"rule": HDD} if single else DATA, keep=True)
    assert erased(machine) == "sda,sdb"
    assert "b2ct_data" not in machine.written("storage.ks")
    calls = post(machine, rendered)
    assert (machine.root / "mnt/sysroot/etc/fstab").read_text() == (
        "/dev/mapper/b2ct_data-images /srv auto noatime 0 0\n"
    )
    assert "lvm vgimportdevices b2ct_data" in calls
    assert ("--uuid=000a20275c80ff623263745f64617461" in calls) != single


def test_a_kept_group_is_created_on_blank_disks(machine, begin):
    add(machine, SYSTEM_DISKS + DATA_DISKS)
    rendered = begin(keep=True)
    assert erased(machine) == "sda,sdb,sdc,sdd,sde,sdf"
    assert "logvol /srv --vgname=b2ct_data" in machine.written("storage.ks")
    calls = post(machine, rendered)
    assert "--addtag b2ct-site-example b2ct_data\n" in calls
    assert "--addtag b2ct-keep-images b2ct_data\n" in calls
    assert not (machine.root / "mnt/sysroot/etc/fstab").exists()


def test_only_groups_without_kept_volumes_are_marked_as_unfinished(machine, begin):
    add(machine, SYSTEM_DISKS + DATA_DISKS)
    rendered = begin(keep=True)
    assert machine.finish() == 0, machine.log()
    machine.program("lvm", "")
    for section in (script(rendered, "%pre-install"), script(rendered, "%post", -1)):
        machine.start(section, "dash")
        assert machine.finish() == 0, machine.log()
    assert [call for call in machine.calls().splitlines() if call.startswith("lvm")] == [
        "lvm vgchange --addtag b2ct-site-example --addtag b2ct-unfinished b2ct",
        "lvm vgchange --addtag b2ct-site-example --addtag b2ct-keep-images b2ct_data",
        "lvm vgchange --deltag b2ct-unfinished b2ct",
    ]


def test_interrupted_arrays_are_installed_again(machine, begin):
    add(machine, SYSTEM_DISKS, members("pv_b2ct", 1, volume("b2ct", "b2ct-unfinished")))
    add(machine, DATA_DISKS, members("b2ct_data", 5, volume("b2ct_data", "b2ct-unfinished")))
    begin()
    assert erased(machine) == "sda,sdb,sdc,sdd,sde,sdf"


def test_a_data_disk_has_no_boot_partitions(machine, console, begin):
    add(machine, (*SYSTEM_DISKS, "sdc"))
    machine.partition("sdc", 1, 600)
    machine.partition("sdc", 2, 300000, content=volume("b2ct_data", "b2ct-unfinished"))
    begin(data={"serial": "SDC"})
    assert console.expect.expect_exact(["is not blank", "installing on"]) == 0


def post(machine, rendered):
    """Run the first %post; return the programs that it has called."""
    (machine.root / "mnt/sysroot/etc").mkdir(parents=True)
    machine.program("lvm", "")
    machine.program("mdadm", "")
    machine.program("chroot", '[ "$3" != vgs ]')
    machine.start(script(rendered, "%post"), "dash")
    assert machine.finish() == 0, machine.log()
    return machine.calls()


_KEPT_ARRAY = members("b2ct_data", 5, KEPT)


@pytest.mark.parametrize(
    "contents",
    [
        pytest.param([*_KEPT_ARRAY[:3], b""], id="a new member"),
        pytest.param(members("b2ct_data", 5, KEPT, events=(2, 9, 9, 9)), id="a stale member"),
        pytest.param(members("b2ct_data", 6, KEPT), id="another level"),
        pytest.param(members("b2ct_data", 5, volume("b2ct_data")), id="not marked yet"),
        pytest.param([b"somebody's data"] * 4, id="other content"),
    ],
)
def test_what_may_be_kept_data_is_never_erased(machine, console, begin, contents):
    add(machine, SYSTEM_DISKS)
    add(machine, DATA_DISKS, contents)
    begin(data=DATA | ANYTHING, keep=True)
    stopped(machine, console, "keeps the volumes of disks.data, but its disks are neither blank")


@pytest.mark.parametrize("shell", SHELLS)
def test_an_installer_without_od_reads_the_same(tmp_path, shell):
    (tmp_path / "bytes").write_bytes(bytes(range(256)))
    text = (
        f". {data_folder('kickstart_templates')}/partials/pre/arrays.sh\n"
        f"command() {{ return 1; }}; print_bytes {tmp_path}/bytes 0 256"
    )
    done = subprocess.run(
        [shell, *(["sh"] if shell == "busybox" else []), "-c", text],
        env={"LC_ALL": "C", "PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert (done.stdout.split(), done.stderr) == ([str(byte) for byte in range(256)], "")
