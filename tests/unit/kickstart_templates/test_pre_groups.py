"""A mirror and further disks: all are chosen and judged before the installer gets one."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.data import data_folder
from b2ct.model import Site
from b2ct.render import NoHashes, el, render_node
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.arrays import physical_volume, raid_members
from tests.support.installers.known_servers import assert_script_stops, set_up_control1

pytestmark = pytest.mark.slow

SSD = {"type": "ssd"}
HDD = {"type": "hdd"}
MIRROR = {"raid": 1, "members": [{"serial": "SDA"}, {"serial": "SDB"}]}
DATA = {"raid": 5, "rule": HDD, "count": 4}
OWN = {"erase": "b2ct"}
ANYTHING = {"erase": "anything"}
SYSTEM_DISKS = ("sda", "sdb")
DATA_DISKS = ("sdc", "sdd", "sde", "sdf")
KEPT = physical_volume("b2ct_data", "b2ct-keep-images")


@pytest.fixture
def console(fake_server):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@pytest.fixture
def begin(fake_server, site_data, console):
    """Start %pre of a node with these disks; return its kickstart."""

    def begin(disk=MIRROR, data=DATA, *, keep=False, shell="dash"):
        site_data["nodes"]["control1"].pop("disk", None)
        images = {"size": "rest", "mount": "/srv", "disk": "data", "options": ["noatime"]}
        site_data["hardware"]["control"] |= {
            "disk": disk,
            "disks": {"data": data},
            "volumes": {"root": {"size": "20GiB", "mount": "/"}, "images": images | {"keep": keep}},
        }
        site = Site.model_validate(site_data)
        rendered = render_node(site, site.resolved["control1"], NoHashes())
        fake_server.start(script(rendered, "%pre"), shell)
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
def test_blank_disks(fake_server, begin, shell):
    add(fake_server, SYSTEM_DISKS + DATA_DISKS)
    fake_server.disk("nvme0n1", 900, content=b"not ours")
    rendered = begin(shell=shell)
    assert erased(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert fake_server.written("groups") == "b2ct 1 sda sdb\nb2ct_data 5 sdc sdd sde sdf\n"
    assert "--fsoptions=noatime" in fake_server.written("storage.ks")
    assert "\nmdadm\n" in rendered.text and not el.problems(rendered)


def test_the_last_member_has_data(fake_server, console, begin):
    """The system's consent is not the data disks', and no array is stopped before."""
    add(fake_server, SYSTEM_DISKS, [b"old", b"old"])
    add(fake_server, DATA_DISKS, [b"", b"", b"", b"a thesis"])
    fake_server.write("sys/block/sda/sda1/holders/md127", "")
    fake_server.program("mdadm", "")
    begin(MIRROR | ANYTHING)
    assert_script_stops(fake_server, console, "Disk sdf of control1 is not blank", "erase: blank")
    assert "mdadm" not in fake_server.calls()


@pytest.mark.parametrize("number", [3, 5])
def test_a_rule_matches_exactly_its_count(fake_server, console, begin, number):
    add(fake_server, (*SYSTEM_DISKS, *(*DATA_DISKS, "sdg")[:number]))
    begin()
    assert_script_stops(
        fake_server, console, f"disks.data of control1 must match 4, but matches {number}: sdc"
    )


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
def test_no_disk_is_chosen_twice(fake_server, console, begin, disk, data, said):
    add(fake_server, SYSTEM_DISKS)
    begin(disk, data)
    assert_script_stops(fake_server, console, "Disk sda of control1 is chosen twice", said)


def test_a_rule_leaves_out_named_disks(fake_server, begin):
    add(fake_server, SYSTEM_DISKS)
    begin({"rule": SSD}, {"serial": "SDA"})
    assert erased(fake_server) == "sdb,sda"
    assert "--boot-drive=sdb " in fake_server.written("storage.ks")


def test_a_member_is_too_small(fake_server, console, begin):
    add(fake_server, ("sda", *DATA_DISKS))
    add(fake_server, ["sdb"], gib=20)
    begin()
    assert_script_stops(fake_server, console, "Disk sdb ", "the volumes need")


@pytest.mark.parametrize("level", [0, 5, 6, 10])
def test_a_second_installation_knows_its_arrays_and_stops_them(fake_server, begin, level):
    add(fake_server, SYSTEM_DISKS, raid_members("b2ct", 1, physical_volume("b2ct")))
    add(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", level, physical_volume("b2ct_data"))[::-1],
    )
    fake_server.write("sys/block/sdd/sdd1/holders/md127", "")
    fake_server.write("sys/block/md127/holders/dm-3", "")
    fake_server.write("sys/block/dm-3/dm/name", "b2ct_data-images\n")
    fake_server.program("mdadm", "")
    fake_server.program("dmsetup", "")
    begin(MIRROR | OWN, DATA | OWN)
    assert erased(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert f"b2ct_data-images\nmdadm --stop {fake_server.root}/dev/md127\n" in fake_server.calls()


def test_the_array_of_another_site(fake_server, console, begin):
    add(fake_server, SYSTEM_DISKS)
    add(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", 5, physical_volume("b2ct_data", site="another")),
    )
    begin(data=DATA | OWN)
    assert_script_stops(
        fake_server, console, "Disk sdc of control1 is not blank", "part of a RAID 5 with LVM"
    )


def test_half_of_the_old_mirror_is_not_chosen(fake_server, console, begin):
    add(fake_server, SYSTEM_DISKS, raid_members("b2ct", 1, physical_volume("b2ct")))
    add(fake_server, DATA_DISKS)
    begin({"serial": "SDA"} | OWN)
    assert_script_stops(
        fake_server, console, "Another disk, sdb, holds a volume group b2ct already"
    )


def test_kept_data_on_a_disk_that_has_changed_places(fake_server, console, begin):
    add(fake_server, SYSTEM_DISKS, [KEPT, physical_volume("b2ct")])
    begin({"serial": "SDA"} | ANYTHING, {"serial": "SDB"} | ANYTHING, keep=True)
    assert_script_stops(fake_server, console, "it holds b2ct_data, with data to keep on: images")


def test_kept_data_that_site_yml_has_forgotten(fake_server, console, begin):
    add(fake_server, SYSTEM_DISKS)
    add(fake_server, DATA_DISKS, raid_members("b2ct_data", 6, KEPT))
    begin(data=DATA | ANYTHING)
    assert_script_stops(fake_server, console, "Disk sdc has data to keep on: images")


@pytest.mark.parametrize("single", [False, True])
def test_a_kept_group_is_left_out_and_mounted(fake_server, begin, single):
    add(fake_server, SYSTEM_DISKS)
    add(
        fake_server,
        *((["sdc"], [KEPT]) if single else (DATA_DISKS, raid_members("b2ct_data", 5, KEPT))),
    )
    fake_server.write("sys/block/sdc/sdc1/holders/md127", "")
    rendered = begin(data={"rule": HDD} if single else DATA, keep=True)
    assert erased(fake_server) == "sda,sdb"
    assert "b2ct_data" not in fake_server.written("storage.ks")
    calls = post(fake_server, rendered)
    assert (fake_server.root / "mnt/sysroot/etc/fstab").read_text() == (
        "/dev/mapper/b2ct_data-images /srv auto noatime 0 0\n"
    )
    assert "lvm vgimportdevices b2ct_data" in calls
    assert ("--uuid=000a20275c80ff623263745f64617461" in calls) != single


def test_a_kept_group_is_created_on_blank_disks(fake_server, begin):
    add(fake_server, SYSTEM_DISKS + DATA_DISKS)
    rendered = begin(keep=True)
    assert erased(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert "logvol /srv --vgname=b2ct_data" in fake_server.written("storage.ks")
    calls = post(fake_server, rendered)
    assert "--addtag b2ct-site-example b2ct_data\n" in calls
    assert "--addtag b2ct-keep-images b2ct_data\n" in calls
    assert not (fake_server.root / "mnt/sysroot/etc/fstab").exists()


def test_only_groups_without_kept_volumes_are_marked_as_unfinished(fake_server, begin):
    add(fake_server, SYSTEM_DISKS + DATA_DISKS)
    rendered = begin(keep=True)
    assert fake_server.finish() == 0, fake_server.log()
    fake_server.program("lvm", "")
    for section in (script(rendered, "%pre-install"), script(rendered, "%post", -1)):
        fake_server.start(section, "dash")
        assert fake_server.finish() == 0, fake_server.log()
    assert [call for call in fake_server.calls().splitlines() if call.startswith("lvm")] == [
        "lvm vgchange --addtag b2ct-site-example --addtag b2ct-unfinished b2ct",
        "lvm vgchange --addtag b2ct-site-example --addtag b2ct-keep-images b2ct_data",
        "lvm vgchange --deltag b2ct-unfinished b2ct",
    ]


def test_interrupted_arrays_are_installed_again(fake_server, begin):
    add(
        fake_server,
        SYSTEM_DISKS,
        raid_members("pv_b2ct", 1, physical_volume("b2ct", "b2ct-unfinished")),
    )
    add(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", 5, physical_volume("b2ct_data", "b2ct-unfinished")),
    )
    begin()
    assert erased(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"


def test_a_data_disk_has_no_boot_partitions(fake_server, console, begin):
    add(fake_server, (*SYSTEM_DISKS, "sdc"))
    fake_server.partition("sdc", 1, 600)
    fake_server.partition("sdc", 2, 300000, content=physical_volume("b2ct_data", "b2ct-unfinished"))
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


_KEPT_ARRAY = raid_members("b2ct_data", 5, KEPT)


@pytest.mark.parametrize(
    "contents",
    [
        pytest.param([*_KEPT_ARRAY[:3], b""], id="a new member"),
        pytest.param(raid_members("b2ct_data", 5, KEPT, events=(2, 9, 9, 9)), id="a stale member"),
        pytest.param(raid_members("b2ct_data", 6, KEPT), id="another level"),
        pytest.param(
            raid_members("b2ct_data", 5, physical_volume("b2ct_data")), id="not marked yet"
        ),
        pytest.param([b"somebody's data"] * 4, id="other content"),
    ],
)
def test_what_may_be_kept_data_is_never_erased(fake_server, console, begin, contents):
    add(fake_server, SYSTEM_DISKS)
    add(fake_server, DATA_DISKS, contents)
    begin(data=DATA | ANYTHING, keep=True)
    assert_script_stops(
        fake_server, console, "keeps the volumes of disks.data, but its disks are neither blank"
    )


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
