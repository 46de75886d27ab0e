"""LVM's commands without the device mapper. Each volume is one of the test's loop devices.

A new thick volume is full of old data. Like LVM, it refuses to create what exists, to remove what
does not, and to extend by nothing. It imports little, because each case starts it many times.
"""

import fcntl
import marshal
import os
import sys

MIB = 1 << 20
EXTENT = MIB
MARKER = b"OLD DATA OF LUN."
SLOTS = 10
FOLDER = os.environ.get("LVM_FOLDER", "/run/rig/lvm")
_LINKS = os.environ.get("LVM_LINKS", "/run/host")
_LOCKS = os.environ.get("LVM_LOCKS", "/run/lock/one")
_LOOP_SET_CAPACITY = 0x4C07
_WITH_VALUE = ("-L", "-V", "-n", "-S", "-o", "-W", "--units", "--type", "--thinpool")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, content):
    with open(path, "wb") as file:
        file.write(content)


def read_volumes(folder=FOLDER):
    """Return the slot and the thin pool of each volume, by ``GROUP/NAME``."""
    return marshal.loads(read(f"{folder}/volumes"))


def write_volumes(volumes, folder=FOLDER):
    write(f"{folder}/volumes.new", marshal.dumps(volumes, 2))
    os.replace(f"{folder}/volumes.new", f"{folder}/volumes")


def fill_slot(slot, content):
    write(f"{FOLDER}/{slot}", content)
    if os.path.exists(f"/dev/slot{slot}"):
        with open(f"/dev/slot{slot}", "rb") as device:
            fcntl.ioctl(device, _LOOP_SET_CAPACITY)


def _bytes(size):
    """Round up to whole extents."""
    number = int(size[:-1]) * {"M": MIB, "B": 1}[size[-1].upper()]
    return -(-number // EXTENT) * EXTENT


def _new_space(size, is_thin):
    if not is_thin and os.path.exists(f"{FOLDER}/full"):
        sys.exit("Volume group has insufficient free space")
    return bytes(size) if is_thin else MARKER * (size // len(MARKER))


class Command:
    def __init__(self, words):
        self.volumes = read_volumes()
        self.options = {}
        self.names = []
        words = iter(words)
        for word in words:
            if word in (*_WITH_VALUE, "--wipesignatures"):
                self.options[word] = next(words)
            elif word.startswith("-L"):
                self.options["-L"] = word[2:]
            elif word.startswith("-"):
                self.options[word] = ""
            else:
                self.names.append(word.removeprefix("/dev/"))

    def volume(self, name):
        if name not in self.volumes:
            sys.exit(f'Failed to find logical volume "{name}"')
        return self.volumes[name]

    def content(self, name):
        return read(f"{FOLDER}/{self.volume(name)['slot']}")

    def commit(self, name):
        """Store the metadata, and record it if nobody holds the group's lock."""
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
        for condition in filter(None, self.options.get("-S", "").split("&&")):
            key, operator, value = condition.replace('"', "").split()
            if not (value in fields[key] if operator == "=~" else value == fields[key]):
                return False
        return True

    def lvcreate(self):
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
            content = _new_space(_bytes(options["-V"]), is_thin=True)
            pool = operand
        else:
            content = _new_space(_bytes(options["-L"]), is_thin=False)
            pool = ""
        slot = min(set(range(SLOTS)) - {volume["slot"] for volume in self.volumes.values()})
        fill_slot(slot, content)
        self.volumes[name] = {"slot": slot, "pool": pool, "skip": is_snapshot or "-ky" in options}
        self.commit(name)
        if "-an" not in options:
            self.activate(name)

    def lvchange(self):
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
        name, *extents = self.names
        content = self.content(name)
        size = self.options["-L"]
        added = _bytes(size) if size.startswith("+") else _bytes(size) - len(content)
        if added <= 0:
            sys.exit("New size matches existing size")
        if extents:
            space = read(f"{FOLDER}/{extents[0].split(':')[1]}")[:added]
        else:
            space = _new_space(added, is_thin=self.volume(name)["pool"])
        fill_slot(self.volume(name)["slot"], content + space)
        self.commit(name)

    def lvremove(self):
        for name in self.names:
            self.volume(name)
            pool = name.split("/")[1]
            inside = [thin for thin, volume in self.volumes.items() if volume["pool"] == pool]
            for removed in (*inside, name):
                self.deactivate(removed)
                del self.volumes[removed]
            self.commit(name)


if __name__ == "__main__":
    getattr(Command(sys.argv[2:]), sys.argv[1])()
