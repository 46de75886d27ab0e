"""A test double of LVM's commands, without device mapper. Each volume is a loop device.

A new thick volume is full of old data. Like LVM, the double refuses to create an existing volume,
to remove a missing one, and to extend one by nothing. It imports little, because each case starts
it many times.
"""

import fcntl
import marshal
import os
import sys

MIB = 1 << 20
EXTENT_BYTES = MIB
OLD_DATA_MARKER = b"OLD DATA OF LUN."
SLOTS = 10
FOLDER = os.environ.get("LVM_FOLDER", "/run/rig/lvm")
_LINKS = os.environ.get("LVM_LINKS", "/run/host")
_LOCKS = os.environ.get("LVM_LOCKS", "/run/lock/one")
_LOOP_SET_CAPACITY = 0x4C07
_OPTIONS_WITH_VALUE = ("-L", "-V", "-n", "-S", "-o", "-W", "--units", "--type", "--thinpool")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, content):
    with open(path, "wb") as file:
        file.write(content)


def read_volumes(folder=FOLDER):
    """Return the metadata of each volume, by ``GROUP/NAME``.

    ``slot`` numbers its loop device, ``pool`` names its thin pool, if any, and ``skip`` is the
    activation skip flag.
    """
    return marshal.loads(read(f"{folder}/volumes"))


def write_volumes(volumes, folder=FOLDER):
    write(f"{folder}/volumes.new", marshal.dumps(volumes, 2))
    os.replace(f"{folder}/volumes.new", f"{folder}/volumes")


def fill_slot(slot, content):
    """Replace the content of a slot's backing file, and make its loop device see the new size."""
    write(f"{FOLDER}/{slot}", content)
    if os.path.exists(f"/dev/slot{slot}"):
        with open(f"/dev/slot{slot}", "rb") as device:
            fcntl.ioctl(device, _LOOP_SET_CAPACITY)


def _size_in_bytes(size):
    """Convert an LVM size such as ``2M`` to bytes, rounded up to whole extents."""
    byte_count = int(size[:-1]) * {"M": MIB, "B": 1}[size[-1].upper()]
    return -(-byte_count // EXTENT_BYTES) * EXTENT_BYTES


def _allocate(size, is_thin):
    """Return the content of newly allocated space: zeros if thin, else the LUN's old data."""
    if not is_thin and os.path.exists(f"{FOLDER}/full"):
        sys.exit("Volume group has insufficient free space")
    return bytes(size) if is_thin else OLD_DATA_MARKER * (size // len(OLD_DATA_MARKER))


class LvmCommand:
    """One parsed LVM command line; the ``lv*`` methods implement the commands."""

    def __init__(self, argv):
        self.volumes = read_volumes()
        self.options = {}
        self.names = []
        argv = iter(argv)
        for argument in argv:
            if argument in (*_OPTIONS_WITH_VALUE, "--wipesignatures"):
                self.options[argument] = next(argv)
            elif argument.startswith("-L"):
                self.options["-L"] = argument[2:]
            elif argument.startswith("-"):
                self.options[argument] = ""
            else:
                self.names.append(argument.removeprefix("/dev/"))

    def volume(self, name):
        """Return a volume's metadata, or exit with LVM's error if it does not exist."""
        if name not in self.volumes:
            sys.exit(f'Failed to find logical volume "{name}"')
        return self.volumes[name]

    def content(self, name):
        return read(f"{FOLDER}/{self.volume(name)['slot']}")

    def commit(self, name):
        """Store the metadata, and check that the driver holds the volume group's lock.

        If nobody holds it, the command is written to the file ``unlocked``, which fails the test.
        """
        write_volumes(self.volumes)
        group = name.split("/")[0]
        for lock in (f"tm-fs_lvm-{group.split('-')[-1]}.lock", f"tm-onelvm-{group}.lock"):
            with open(f"{_LOCKS}/{lock}", "a") as file:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    return
        write(f"{FOLDER}/unlocked", " ".join(sys.argv[1:]).encode())

    def activate(self, name):
        """Create a volume's device link, unless it is a pool or has the activation skip flag."""
        volume = self.volume(name)
        is_skipped = volume["skip"] and "-K" not in self.options
        if is_skipped or name.endswith("-pool") or os.path.islink(f"{_LINKS}/{name}"):
            return
        device = f"/dev/slot{volume['slot']}"
        target = device if os.path.exists(device) else f"{FOLDER}/{volume['slot']}"
        os.symlink(target, f"{_LINKS}/{name}")

    def deactivate(self, name):
        if os.path.islink(f"{_LINKS}/{name}"):
            os.unlink(f"{_LINKS}/{name}")

    def lvs(self):
        """Print the fields chosen with ``-o`` for each volume that matches the arguments."""
        names = [name for name in self.names if "/" in name]
        groups = [name for name in self.names if "/" not in name]
        for name in names or self.volumes:
            volume = self.volume(name)
            fields = {
                "vg_name": name.split("/")[0],
                "lv_name": name.split("/")[1],
                "pool_lv": volume["pool"],
                "lv_size": str(os.path.getsize(f"{FOLDER}/{volume['slot']}")),
                "lv_attr": "t" if name.endswith("-pool") else "-",
                "seg_pe_ranges": f"/dev/lun:{volume['slot']}",
            }
            if "--nosuffix" not in self.options:
                fields["lv_size"] += "B"
            if self.is_selected(fields) and (not groups or fields["vg_name"] in groups):
                print(" ", *(fields[key] for key in self.options.get("-o", "lv_name").split(",")))

    def is_selected(self, fields):
        """Return whether a volume's fields satisfy all conditions of ``-S``."""
        for condition in filter(None, self.options.get("-S", "").split("&&")):
            key, operator, value = condition.replace('"', "").split()
            if not (value in fields[key] if operator == "=~" else value == fields[key]):
                return False
        return True

    def lvcreate(self):
        """Create a snapshot, a thin volume, or a thick volume or pool in the first free slot."""
        options = self.options
        group, _, operand = self.names[0].partition("/")
        name = f"{group}/{options.get('-n') or options.get('--thinpool') or operand}"
        if name in self.volumes:
            sys.exit(f'Logical Volume "{name}" already exists')
        is_snapshot = "-s" in options or "--snapshot" in options
        if is_snapshot:
            content = self.content(self.names[0])
            pool = options.get("--thinpool") or self.volume(self.names[0])["pool"]
        elif "-V" in options:
            self.volume(self.names[0])
            content = _allocate(_size_in_bytes(options["-V"]), is_thin=True)
            pool = operand
        else:
            content = _allocate(_size_in_bytes(options["-L"]), is_thin=False)
            pool = ""
        slot = min(set(range(SLOTS)) - {volume["slot"] for volume in self.volumes.values()})
        fill_slot(slot, content)
        self.volumes[name] = {"slot": slot, "pool": pool, "skip": is_snapshot or "-ky" in options}
        self.commit(name)
        if "-an" not in options:
            self.activate(name)

    def lvchange(self):
        """Activate (``-ay``) or deactivate (``-an``) volumes, or clear ``skip`` (``-kn``)."""
        for name in self.names:
            volume = self.volume(name)
            if "-ay" in self.options:
                self.activate(name)
            elif "-an" in self.options:
                self.deactivate(name)
            elif "-kn" in self.options:
                volume["skip"] = False
                self.commit(name)

    def lvextend(self):
        """Grow a volume, by the content of the named extents or else by new space."""
        name, *extents = self.names
        content = self.content(name)
        size = self.options["-L"]
        added = (
            _size_in_bytes(size) if size.startswith("+") else _size_in_bytes(size) - len(content)
        )
        if added <= 0:
            sys.exit("New size matches existing size")
        if extents:
            space = read(f"{FOLDER}/{extents[0].split(':')[1]}")[:added]
        else:
            space = _allocate(added, is_thin=self.volume(name)["pool"])
        fill_slot(self.volume(name)["slot"], content + space)
        self.commit(name)

    def lvremove(self):
        """Remove the named volumes; removing a pool also removes its thin volumes."""
        for name in self.names:
            self.volume(name)
            pool = name.split("/")[1]
            thin_volumes = [thin for thin, volume in self.volumes.items() if volume["pool"] == pool]
            for removed in (*thin_volumes, name):
                self.deactivate(removed)
                del self.volumes[removed]
            self.commit(name)


if __name__ == "__main__":
    getattr(LvmCommand(sys.argv[2:]), sys.argv[1])()
