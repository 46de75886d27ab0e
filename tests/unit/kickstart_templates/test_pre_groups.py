"""Test %pre with a RAID system disk and data disks: it validates all before it erases any."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.data import data_folder
from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import el, render_node
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.arrays import physical_volume, raid_members
from tests.support.installers.known_servers import assert_script_stops, set_up_control1

pytestmark = pytest.mark.slow

SSD = {"type": "ssd"}
HDD = {"type": "hdd"}
MIRROR = {"raid": 1, "members": [{"serial": "SDA"}, {"serial": "SDB"}]}
DATA_RAID5 = {"raid": 5, "rule": HDD, "count": 4}
ERASE_B2CT = {"erase": "b2ct"}
ERASE_ANYTHING = {"erase": "anything"}
SYSTEM_DISKS = ("sda", "sdb")
DATA_DISKS = ("sdc", "sdd", "sde", "sdf")
KEPT_VOLUME = physical_volume("b2ct_data", "b2ct-keep-images")


@pytest.fixture
def console(fake_server):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


@pytest.fixture
def start_pre(fake_server, site_data, console):
    """Return a function that starts control1's %pre with these disks and returns the kickstart.

    ``disk`` selects the system disks and ``data`` the data disks. ``keep`` is the ``keep:`` setting
    of the volume ``images`` on the data disks.
    """

    def start(disk=MIRROR, data=DATA_RAID5, *, keep=False, shell="dash"):
        site_data["nodes"]["control1"].pop("disk", None)
        images = {"size": "rest", "mount": "/srv", "disk": "data", "options": ["noatime"]}
        site_data["hardware"]["control"] |= {
            "disk": disk,
            "disks": {"data": data},
            "volumes": {"root": {"size": "20GiB", "mount": "/"}, "images": images | {"keep": keep}},
        }
        site = Site.model_validate(site_data)
        rendered = render_node(site, site.resolved["control1"], Secrets("site"))
        fake_server.start(script(rendered, "%pre"), shell)
        return rendered

    return start


def add_disks(server, names, contents=(), gib=400):
    """Add disks; each gets one partition with its entry of ``contents``, or else stays blank.

    System disks are SSDs, all others HDDs. The serial number is the name in capitals.
    """
    for index, name in enumerate(names):
        server.disk(name, gib, serial=name.upper(), rotational=name not in SYSTEM_DISKS,
                    by_path=f"path-{name}")  # fmt: skip
        if contents and contents[index]:
            server.partition(name, 1, 300000, content=contents[index])


def disks_to_erase(server):
    """Wait for %pre to succeed, and return the comma-separated disks that Anaconda may erase."""
    outcomes = ["installing on", "Press Enter to leave"]
    assert server.consoles["ttyS0"].expect.expect_exact(outcomes) == 0, server.log()
    assert server.finish() == 0, server.log()
    return server.written("storage.ks").split()[1].removeprefix("--only-use=")


@pytest.mark.parametrize("shell", SHELLS)
def test_blank_disks_become_system_mirror_and_data_array(fake_server, start_pre, shell):
    add_disks(fake_server, SYSTEM_DISKS + DATA_DISKS)
    fake_server.disk("nvme0n1", 900, content=b"not ours")
    rendered = start_pre(shell=shell)
    assert disks_to_erase(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert fake_server.written("groups") == "b2ct 1 sda sdb\nb2ct_data 5 sdc sdd sde sdf\n"
    assert "--fsoptions=noatime" in fake_server.written("storage.ks")
    assert "\nmdadm\n" in rendered.text and not el.problems(rendered)


def test_data_on_last_member_aborts_before_any_array_is_stopped(fake_server, console, start_pre):
    """``erase: anything`` on the system disks does not extend to the data disks.

    The system's old array md127 must keep running, because all disks are checked first.
    """
    add_disks(fake_server, SYSTEM_DISKS, [b"old", b"old"])
    add_disks(fake_server, DATA_DISKS, [b"", b"", b"", b"a thesis"])
    fake_server.write("sys/block/sda/sda1/holders/md127", "")
    fake_server.program("mdadm", "")
    start_pre(MIRROR | ERASE_ANYTHING)
    assert_script_stops(fake_server, console, "Disk sdf of control1 is not blank", "erase: blank")
    assert "mdadm" not in fake_server.calls()


@pytest.mark.parametrize("disk_count", [3, 5])
def test_rule_must_match_exactly_count_disks(fake_server, console, start_pre, disk_count):
    """The default data array asks for four HDDs, but the server has three or five."""
    add_disks(fake_server, (*SYSTEM_DISKS, *(*DATA_DISKS, "sdg")[:disk_count]))
    start_pre()
    assert_script_stops(
        fake_server, console, f"disks.data of control1 must match 4, but matches {disk_count}: sdc"
    )


@pytest.mark.parametrize(
    ("disk", "data", "message"),
    [
        ({"raid": 1, "members": [{"serial": "SDA"}, {"by_path": "path-sda"}]}, {"serial": "SDB"},
         "by disk and by disk."),
        (MIRROR, {"by_path": "path-sda"}, "by disk and by disks.data."),
        ({"raid": 1, "rule": SSD, "count": 2}, {"raid": 0, "rule": {}, "count": 2},
         "by disk and by disks.data."),
    ],
)  # fmt: skip
def test_disk_selected_twice_is_refused(fake_server, console, start_pre, disk, data, message):
    add_disks(fake_server, SYSTEM_DISKS)
    start_pre(disk, data)
    assert_script_stops(fake_server, console, "Disk sda of control1 is chosen twice", message)


def test_rule_skips_disk_that_another_selector_names(fake_server, start_pre):
    """Both disks are SSDs; sda is named as the data disk, so the system's rule takes sdb."""
    add_disks(fake_server, SYSTEM_DISKS)
    start_pre({"rule": SSD}, {"serial": "SDA"})
    assert disks_to_erase(fake_server) == "sdb,sda"
    assert "--boot-drive=sdb " in fake_server.written("storage.ks")


def test_too_small_mirror_member_is_refused(fake_server, console, start_pre):
    add_disks(fake_server, ("sda", *DATA_DISKS))
    add_disks(fake_server, ["sdb"], gib=20)
    start_pre()
    assert_script_stops(fake_server, console, "Disk sdb ", "the volumes need")


@pytest.mark.parametrize("level", [0, 5, 6, 10])
def test_reinstall_recognizes_and_stops_own_arrays(fake_server, start_pre, level):
    """``erase: b2ct`` accepts this site's arrays at any RAID level and in any member order.

    The logical volume on the running array md127 must be removed before the array is stopped.
    """
    add_disks(fake_server, SYSTEM_DISKS, raid_members("b2ct", 1, physical_volume("b2ct")))
    add_disks(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", level, physical_volume("b2ct_data"))[::-1],
    )
    fake_server.write("sys/block/sdd/sdd1/holders/md127", "")
    fake_server.write("sys/block/md127/holders/dm-3", "")
    fake_server.write("sys/block/dm-3/dm/name", "b2ct_data-images\n")
    fake_server.program("mdadm", "")
    fake_server.program("dmsetup", "")
    start_pre(MIRROR | ERASE_B2CT, DATA_RAID5 | ERASE_B2CT)
    assert disks_to_erase(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert f"b2ct_data-images\nmdadm --stop {fake_server.root}/dev/md127\n" in fake_server.calls()


def test_erase_b2ct_refuses_array_of_another_site(fake_server, console, start_pre):
    add_disks(fake_server, SYSTEM_DISKS)
    add_disks(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", 5, physical_volume("b2ct_data", site="another")),
    )
    start_pre(data=DATA_RAID5 | ERASE_B2CT)
    assert_script_stops(
        fake_server, console, "Disk sdc of control1 is not blank", "part of a RAID 5 with LVM"
    )


def test_unselected_half_of_old_mirror_blocks_installation(fake_server, console, start_pre):
    """Only sda is selected, so sdb would keep a second volume group named b2ct."""
    add_disks(fake_server, SYSTEM_DISKS, raid_members("b2ct", 1, physical_volume("b2ct")))
    add_disks(fake_server, DATA_DISKS)
    start_pre({"serial": "SDA"} | ERASE_B2CT)
    assert_script_stops(
        fake_server, console, "Another disk, sdb, holds a volume group b2ct already"
    )


def test_kept_data_is_not_erased_if_disks_were_swapped(fake_server, console, start_pre):
    """The disk that site.yml names for the system holds the volume with ``keep: true``."""
    add_disks(fake_server, SYSTEM_DISKS, [KEPT_VOLUME, physical_volume("b2ct")])
    start_pre({"serial": "SDA"} | ERASE_ANYTHING, {"serial": "SDB"} | ERASE_ANYTHING, keep=True)
    assert_script_stops(fake_server, console, "it holds b2ct_data, with data to keep on: images")


def test_data_tagged_keep_is_not_erased_if_site_yml_lacks_keep(fake_server, console, start_pre):
    """The LVM tag b2ct-keep-images on the disks wins even over ``erase: anything``."""
    add_disks(fake_server, SYSTEM_DISKS)
    add_disks(fake_server, DATA_DISKS, raid_members("b2ct_data", 6, KEPT_VOLUME))
    start_pre(data=DATA_RAID5 | ERASE_ANYTHING)
    assert_script_stops(fake_server, console, "Disk sdc has data to keep on: images")


@pytest.mark.parametrize("single_disk", [False, True])
def test_kept_volume_group_is_mounted_instead_of_erased(fake_server, start_pre, single_disk):
    """The data disks already hold a ``keep: true`` volume, so %post adds it to fstab.

    If they form a RAID array, %post first assembles it by its UUID.
    """
    add_disks(fake_server, SYSTEM_DISKS)
    add_disks(
        fake_server,
        *(
            (["sdc"], [KEPT_VOLUME])
            if single_disk
            else (DATA_DISKS, raid_members("b2ct_data", 5, KEPT_VOLUME))
        ),
    )
    fake_server.write("sys/block/sdc/sdc1/holders/md127", "")
    rendered = start_pre(data={"rule": HDD} if single_disk else DATA_RAID5, keep=True)
    assert disks_to_erase(fake_server) == "sda,sdb"
    assert "b2ct_data" not in fake_server.written("storage.ks")
    calls = run_first_post(fake_server, rendered)
    assert (fake_server.root / "mnt/sysroot/etc/fstab").read_text() == (
        "/dev/mapper/b2ct_data-images /srv auto noatime 0 0\n"
    )
    assert "lvm vgimportdevices b2ct_data" in calls
    assert ("--uuid=000a20275c80ff623263745f64617461" in calls) != single_disk


def test_kept_volume_group_is_created_and_tagged_on_blank_disks(fake_server, start_pre):
    """With nothing to keep yet, Anaconda creates the ``keep: true`` volume and its fstab line."""
    add_disks(fake_server, SYSTEM_DISKS + DATA_DISKS)
    rendered = start_pre(keep=True)
    assert disks_to_erase(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"
    assert "logvol /srv --vgname=b2ct_data" in fake_server.written("storage.ks")
    calls = run_first_post(fake_server, rendered)
    assert "--addtag b2ct-site-example b2ct_data\n" in calls
    assert "--addtag b2ct-keep-images b2ct_data\n" in calls
    assert not (fake_server.root / "mnt/sysroot/etc/fstab").exists()


def test_only_groups_without_kept_volumes_are_marked_as_unfinished(fake_server, start_pre):
    """The tag b2ct-unfinished lets a retry erase a group, so kept data must never have it."""
    add_disks(fake_server, SYSTEM_DISKS + DATA_DISKS)
    rendered = start_pre(keep=True)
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


def test_arrays_of_interrupted_installation_may_be_erased(fake_server, start_pre):
    """The LVM tag b2ct-unfinished allows this without any ``erase:`` setting."""
    add_disks(
        fake_server,
        SYSTEM_DISKS,
        raid_members("pv_b2ct", 1, physical_volume("b2ct", "b2ct-unfinished")),
    )
    add_disks(
        fake_server,
        DATA_DISKS,
        raid_members("b2ct_data", 5, physical_volume("b2ct_data", "b2ct-unfinished")),
    )
    start_pre()
    assert disks_to_erase(fake_server) == "sda,sdb,sdc,sdd,sde,sdf"


def test_small_partition_on_data_disk_counts_as_foreign_data(fake_server, console, start_pre):
    """On a system disk, the 600 MiB partition before the volume group would be for booting."""
    add_disks(fake_server, (*SYSTEM_DISKS, "sdc"))
    fake_server.partition("sdc", 1, 600)
    fake_server.partition("sdc", 2, 300000, content=physical_volume("b2ct_data", "b2ct-unfinished"))
    start_pre(data={"serial": "SDC"})
    assert console.expect.expect_exact(["is not blank", "installing on"]) == 0


def run_first_post(server, rendered):
    """Run the first %post, and return the log of the commands that were called.

    ``lvm vgs`` fails in the new system, as it does for a group that has not been imported yet.
    """
    (server.root / "mnt/sysroot/etc").mkdir(parents=True)
    server.program("lvm", "")
    server.program("mdadm", "")
    server.program("chroot", '[ "$3" != vgs ]')
    server.start(script(rendered, "%post"), "dash")
    assert server.finish() == 0, server.log()
    return server.calls()


_KEPT_ARRAY = raid_members("b2ct_data", 5, KEPT_VOLUME)


@pytest.mark.parametrize(
    "contents",
    [
        pytest.param([*_KEPT_ARRAY[:3], b""], id="a new member"),
        pytest.param(
            raid_members("b2ct_data", 5, KEPT_VOLUME, events=(2, 9, 9, 9)), id="a stale member"
        ),
        pytest.param(raid_members("b2ct_data", 6, KEPT_VOLUME), id="another level"),
        pytest.param(
            raid_members("b2ct_data", 5, physical_volume("b2ct_data")), id="not marked yet"
        ),
        pytest.param([b"somebody's data"] * 4, id="other content"),
    ],
)
def test_disks_that_may_hold_kept_data_are_never_erased(fake_server, console, start_pre, contents):
    """With ``keep: true``, data disks must be blank or hold the intact, tagged array."""
    add_disks(fake_server, SYSTEM_DISKS)
    add_disks(fake_server, DATA_DISKS, contents)
    start_pre(data=DATA_RAID5 | ERASE_ANYTHING, keep=True)
    assert_script_stops(
        fake_server, console, "keeps the volumes of disks.data, but its disks are neither blank"
    )


@pytest.mark.parametrize("shell", SHELLS)
def test_print_bytes_reads_all_byte_values_without_od(tmp_path, shell):
    """Overriding ``command`` hides ``od``, which forces the shell function's fallback."""
    (tmp_path / "bytes").write_bytes(bytes(range(256)))
    shell_code = (
        f". {data_folder('kickstart_templates')}/partials/pre/arrays.sh\n"
        f"command() {{ return 1; }}; print_bytes {tmp_path}/bytes 0 256"
    )
    result = subprocess.run(
        [shell, *(["sh"] if shell == "busybox" else []), "-c", shell_code],
        env={"LC_ALL": "C", "PATH": "/usr/bin:/bin"}, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert (result.stdout.split(), result.stderr) == ([str(byte) for byte in range(256)], "")
