"""A front-end and two hosts as mount namespaces. The calling process becomes the front-end."""

import os
import shutil
import stat
import subprocess
import sys
import zlib
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from b2ct.shared.node import packing
from tests.containers.places import ROOT
from tests.lab.cloud.variants import GATEWAY
from tests.storage import lvm_double

RIG = Path("/run/rig")
ONE_HOME = Path("/var/lib/one")
DATASTORES = ONE_HOME / "datastores"
HOSTS = ("front", "node1", "node2")
FILE_SYSTEMS = (*HOSTS, "shared")
VOLUME_GROUPS = ("vg-one-0", "vg-one-1", "vg-one-100")
LVM = Path(lvm_double.FOLDER)
GUARD = RIG / "guard/storage_step"
_HERE = Path(__file__).parent
#: All folders that a driver script can change: datastores, active volumes, and oned's vms folder.
MUTABLE_FOLDERS = (*FILE_SYSTEMS, *(f"{host}.dev" for host in HOSTS), "vms")
ENVIRONMENT = {
    "PATH": f"{RIG}/local:/usr/bin:/usr/sbin",
    "HOME": str(ONE_HOME),
    "HOST": "front",
    "ONE_AUTH": str(RIG / "one_auth"),
    "PYTHONPATH": str(RIG / "guard"),
}


def _run(*argv):
    return subprocess.check_output(list(map(str, argv)), text=True).strip()


def run_on(host, *argv, check=True, stdin=b""):
    """Run a command on a host, and return its stdout; with ``check=False``, None on failure."""
    command = ["nsenter", f"--mount={RIG}/{host}.namespace", *map(str, argv)]
    result = subprocess.run(command, env=ENVIRONMENT, input=stdin, capture_output=True, check=False)
    assert not (check and result.returncode), result.stderr
    return None if result.returncode else result.stdout


def _install_programs(one_location):
    """Install b2ct's guard, the test doubles and OpenNebula's drivers in this namespace."""
    shutil.copytree(ROOT / "roles/opennebula_frontend/files", GUARD.parent)
    # Copied as a folder, not as an archive, so that Python caches the bytecode.
    shutil.copytree(ROOT / "plugins/module_utils/node", GUARD.with_name(packing.NAME))
    GUARD.write_text(packing.entry_point("storage_step", "/usr/bin/python3", str(GUARD.parent)))
    GUARD.chmod(0o755)
    (RIG / "local").mkdir()
    qemu_img = RIG / "local/qemu-img"
    qemu_img.write_text(
        packing.entry_point("recorded_format", "/usr/bin/python3", str(GUARD.parent))
    )
    qemu_img.chmod(0o755)
    (RIG / "local/b2ct-qemu-img").symlink_to("qemu-img")
    _run("mount", "-t", "overlay", "-o", f"lowerdir={RIG}/local:/usr/sbin", "sbin", "/usr/sbin")
    shutil.copy(lvm_double.__file__, GUARD.parent)
    shutil.copy(ROOT / "tests/lab/cloud/ruby_cache.rb", GUARD.with_name("rubygems.rb"))
    shutil.copy(ROOT / "tests/support/doubles/storage_hosts/driver.rb", RIG / "one_tm.rb")
    # An empty file, so that Debian's gems are used instead of OpenNebula's own.
    GUARD.with_name("load_opennebula_paths.rb").touch()
    # No driver uses OneFlow, which needs gems that Debian lacks.
    GUARD.with_name("opennebula").mkdir()
    (GUARD.parent / "opennebula/flow.rb").touch()
    (RIG / "one_auth").write_text("oneadmin:password\n")
    ENVIRONMENT["ONE_LOCATION"] = str(one_location)
    ENVIRONMENT["RUBYLIB"] = f"{GUARD.parent}:{one_location}/lib/ruby"
    ENVIRONMENT["REAL_RUBY"] = os.path.realpath("/usr/bin/ruby")
    _run("gcc", "-shared", "-fPIC", _HERE / "tripwire.c", "-o", RIG / "tripwire.so")
    # The drivers put /bin first in their PATH.
    shutil.copytree(_HERE / "doubles", RIG / "bin")
    _run("mount", "-t", "overlay", "-o", f"lowerdir={RIG}/bin:/usr/bin", "bin", "/usr/bin")
    for name in ("datastores", "remotes", "vms"):
        (RIG / "lib/one" / name).mkdir(parents=True)
    _run("mount", "-t", "overlay", "-o", f"lowerdir={RIG}/lib:/var/lib", "lib", "/var/lib")
    _run("mount", "--bind", "-o", "ro", one_location / "var/remotes", ONE_HOME / "remotes")
    _run("mount", "--bind", RIG / "vms", ONE_HOME / "vms")
    _run("mount", "--bind", RIG / "cache", "/var/tmp")


def _replace_devices(cleanup):
    """Hide the workstation's disks: /dev gets only the test's loop devices."""
    devices = {name: f"/dev/{name}" for name in ("null", "zero", "random", "urandom")}
    for slot in range(lvm_double.SLOTS):
        (LVM / str(slot)).write_bytes(bytes(4096))
        devices[f"slot{slot}"] = _run("losetup", "--find", "--show", LVM / str(slot))
        cleanup.callback(_run, "losetup", "--detach", devices[f"slot{slot}"])
    nodes = {name: Path(path).stat() for name, path in devices.items()}
    _run("mount", "-t", "tmpfs", "dev", "/dev")
    cleanup.callback(_run, "umount", "--lazy", "/dev")
    for name, node in nodes.items():
        os.mknod(f"/dev/{name}", node.st_mode, node.st_rdev)
    Path("/dev/fd").symlink_to("/proc/self/fd")
    for group in VOLUME_GROUPS:
        Path("/dev", group).symlink_to(f"/run/host/{group}")


def _start_host(host, cleanup):
    """Give a host its own mount namespace, with its own datastores and volume links.

    A waiting shell keeps the namespace alive. The front-end uses this process's namespace.
    """
    pid = os.getpid()
    if host != "front":
        argv = ["unshare", "--mount", "sh", "-c", "echo; read -r end"]
        holder = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        cleanup.enter_context(holder)
        holder.stdout.readline()
        pid = holder.pid
    (RIG / f"{host}.namespace").symlink_to(f"/proc/{pid}/ns/mnt")
    run_on(host, "mount", "--bind", RIG / host, DATASTORES)
    run_on(host, "mount", "--bind", RIG / f"{host}.dev", "/run/host")


@contextmanager
def running_hosts():
    """Set up the mounts, programs, devices and hosts of the rig for the ``with`` block."""
    if os.getppid() != 1 or "B2CT_TEST_OWN_NAMESPACES" not in os.environ:
        sys.exit("this changes mounts; start it with make real-storage-test")
    _run("ip", "link", "set", "lo", "up")
    _run("ip", "address", "add", GATEWAY, "dev", "lo")  # for Ceph
    _run("mount", "-t", "tmpfs", "run", "/run")
    for folder in (*MUTABLE_FOLDERS, "cache", LVM, "/run/host", "/run/lock/one"):
        (RIG / folder).mkdir(parents=True)
    for name in FILE_SYSTEMS:
        _run("mount", "-t", "tmpfs", "-o", "size=8M", name, RIG / name)
    _install_programs(Path(os.environ["ONE_LOCATION"]))
    with ExitStack() as cleanup:
        _replace_devices(cleanup)
        for host in HOSTS:
            _start_host(host, cleanup)
        yield


def clear():
    """Delete all files and volumes that earlier cases have left."""
    _run("find", *(RIG / name for name in MUTABLE_FOLDERS), "-mindepth", "1", "-delete")
    for host in HOSTS:
        for group in VOLUME_GROUPS:
            (RIG / f"{host}.dev" / group).mkdir()
    lvm_double.write_volumes({})
    (LVM / "unlocked").unlink(missing_ok=True)


def volume_contents():
    """Return the content of each logical volume, by ``GROUP/NAME``."""
    volumes = lvm_double.read_volumes()
    return {name: (LVM / str(volume["slot"])).read_bytes() for name, volume in volumes.items()}


def walk_paths(*folders):
    """Yield everything below some folders of the rig, without following links."""
    for folder in folders:
        for parent, subfolders, files in os.walk(f"{RIG}/{folder}"):
            yield from (f"{parent}/{name}" for name in (*subfolders, *files))


def _is_empty_folder(path):
    try:
        return not any(Path(path).iterdir())
    except OSError:
        return False


def fingerprint():
    """Return a number that changes whenever a file or a volume does.

    Empty folders and the drivers' .host, .monitor and .lock files do not count.
    """
    entries = []
    for path in walk_paths(*MUTABLE_FOLDERS, "lvm"):
        if path.endswith((".host", ".monitor", ".lock")) or _is_empty_folder(path):
            continue
        with suppress(FileNotFoundError):
            status = os.lstat(path)
            entries.append(path if stat.S_ISDIR(status.st_mode) else (path, status.st_mtime_ns))
    return zlib.crc32(repr(entries).encode())
