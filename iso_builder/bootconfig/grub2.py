"""grub.cfg: the UEFI menu since EL 7, and the BIOS menu since EL 10 (GRUB manual, chapter 16)."""

from __future__ import annotations

import re

from iso_builder.bootconfig import commandline, model
from iso_builder.bootconfig.model import BootChange, LabelReference, MenuEntry
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.plan import BootEntry

SIGNATURE = re.compile(r"(?m)^\s*(?:menuentry|submenu)\s+[\"'\S].*\{")

_BEGIN = re.compile(
    r"^\s*(?P<kind>menuentry|submenu)\s+(?P<title>'[^']*'|\"[^\"]*\"|\S+)(?P<rest>.*)$"
)
_ID = re.compile(r"(?:--id[= ]|\$menuentry_id_option\s+)\s*['\"]?(?P<id>[^\s'\"{]+)")
_KERNEL = re.compile(r"^(?P<lead>\s*linux(?:efi|16)?\s+)(?P<kernel>\S+)(?P<args>.*)$")
_INITRD = re.compile(r"^(?P<lead>\s*initrd(?:efi|16)?\s+)(?P<files>.*)$")
_SET = re.compile(r"^\s*set\s+(?P<name>default|timeout|timeout_style|fallback)=(?P<value>.*)$")
_SEARCH = re.compile(
    r"""(?x)^(?P<lead>\s*search(?:\.fs_label\s+|\s+(?:.*\s)?(?:-l|--label|--fs-label)[\s=]+))
    (?P<label>'[^']*'|"[^"]*"|(?:\\[ ]|[^\s'"])+)"""
)
# -l may stand before the other options, and the label is then the last word.
_SEARCH_LAST = re.compile(
    r"""(?x)^(?P<lead>\s*search\s+(?:.*\s)?(?:-l|--label|--fs-label)\s+(?:--?[A-Za-z][\w-]*(?:=\S+)?\s+)+)
    (?P<label>'[^']*'|"[^"]*"|(?!-)(?:\\[ ]|[^\s'"])+)\s*$"""
)


def _unquoted(text: str) -> str:
    return text[1:-1] if text[:1] in ("'", '"') else text.replace("\\ ", " ")


def _quoted(text: str) -> str:
    """Return a text in single quotes, in which grub expands nothing."""
    return "'" + text.replace("'", "'\\''") + "'"


def _search(line: str) -> re.Match[str] | None:
    return _SEARCH_LAST.match(line) or _SEARCH.match(line)


def _default(lines: list[str]) -> str:
    for line in lines:
        match = _SET.match(line)
        if match and match["name"] == "default":
            return match["value"].strip().strip("\"'")
    return "0"


def _read_one(lines: list[str], first: int, last: int) -> MenuEntry:
    begin = _BEGIN.match(lines[first])
    assert begin is not None
    ident = _ID.search(begin["rest"])
    kernel = command_line = ""
    initrds: tuple[str, ...] = ()
    line = first
    for number in range(first, last + 1):
        if match := _KERNEL.match(lines[number]):
            kernel = match["kernel"]
            command_line = match["args"].strip()
            line = number
        elif match := _INITRD.match(lines[number]):
            initrds = tuple(match["files"].split())
    return MenuEntry(
        ident=ident["id"] if ident else "",
        title=_unquoted(begin["title"]),
        kernel=kernel,
        command_line=command_line,
        initrds=initrds,
        line=line + 1,
        first=first,
        last=last,
    )


def read_entries(text: str) -> tuple[MenuEntry, ...]:
    """Return every ``menuentry`` of the file, including those of submenus."""
    lines = text.splitlines()
    default = _default(lines)
    entries: list[MenuEntry] = []
    blocks: list[tuple[str, int]] = []  # the kind and first line of each open brace
    top = 0  # how many entries and submenus the main menu has so far
    numbers: dict[int, str] = {}
    for number, line in enumerate(lines):
        stripped = line.split(" #")[0].strip()
        if stripped.startswith("#"):
            continue
        if stripped.endswith("{") or stripped.endswith("{ true }"):
            begin = _BEGIN.match(line)
            kind = begin["kind"] if begin else ""
            if kind and not blocks:
                numbers[number] = str(top)
                top += 1
            if stripped.endswith("{"):
                blocks.append((kind, number))
            elif kind == "menuentry":
                entries.append(_read_one(lines, number, number))
        elif stripped == "}" and blocks:
            kind, first = blocks.pop()
            if kind == "menuentry":
                entries.append(_read_one(lines, first, number))
    entries.sort(key=lambda entry: entry.first)
    marked_entries = []
    for entry in entries:
        # The default entry is named by its position, its ID or its title.
        entry_names = (numbers.get(entry.first, "-"), entry.ident or "-", entry.title)
        marked_entries.append(model.with_default(entry, default in entry_names))
    return tuple(marked_entries)


def label_references(text: str) -> tuple[LabelReference, ...]:
    """Return the labels in ``search`` commands and kernel command lines."""
    found = []
    for number, line in enumerate(text.splitlines()):
        if match := _search(line):
            found.append(LabelReference(number + 1, "search", _unquoted(match["label"])))
        elif match := _KERNEL.match(line):
            found += [
                LabelReference(number + 1, name, label)
                for name, label in commandline.labels(match["args"])
            ]
    return tuple(found)


def relabel(text: str, old: str, new: str) -> str:
    """Replace the label in ``search`` commands and kernel command lines."""
    out = []
    for line in text.splitlines(keepends=True):
        match = _search(line)
        if match and _unquoted(match["label"]) == old:
            quote = match["label"][0]
            new_label = f"{quote}{new}{quote}" if quote in "'\"" else new
            start, end = match.span("label")
            out.append(line[:start] + new_label + line[end:])
        elif _KERNEL.match(line):
            out.append(commandline.move_label(line, old, new))
        else:
            out.append(line)
    return "".join(out)


def _written(
    lines: list[str], vendor: MenuEntry, change: BootChange, entry: BootEntry
) -> list[str]:
    begin = _BEGIN.match(lines[vendor.first])
    assert begin is not None
    rest = re.sub(_ID, "", begin["rest"]).strip()
    title = _quoted(model.printable_title(entry.title))
    out = [f"menuentry {title} --id {model.OWN}{entry.ident} {rest}"]
    for line in lines[vendor.first + 1 : vendor.last]:
        body = line.strip()
        if match := _KERNEL.match(body):
            if body.endswith("\\"):
                raise MediaError(
                    f"the kernel command line of {vendor.title!r} goes on in a second line",
                    UNKNOWN_LAYOUT_HINT,
                )
            args = change.command_line(match["args"].strip(), entry)
            body = f"{match['lead']}{match['kernel']} {args}"
        elif _INITRD.match(body) and entry.initrds:
            body = f"{body.rstrip()} {' '.join(entry.initrds)}"
        out.append(f"\t{body}")
    return [*out, "}"]


# The UEFI loaders of the systems that this medium installs. None of these folders is on the medium.
_LOCAL_LOADERS = (
    *(f"/EFI/{name}/shimx64.efi" for name in ("almalinux", "rocky", "centos", "redhat", "debian")),
    "/EFI/debian/grubx64.efi",
)
# In UEFI, start the disk's own loader: after a plain `exit`, which reports success, the firmware
# would show its set-up screen instead of booting from the disk (UEFI 2.10, section 3.1.1). With Red
# Hat's GRUB, `exit 1` continues with the next boot option; others ignore the 1. In BIOS, start the
# first disk that is not the medium; `root` names the medium.
_LOCAL = f"""\
menuentry '{model.LOCAL_TITLE}' --id {model.OWN}local {{
	if [ "$grub_platform" = "efi" ]; then
		for loader in {" ".join(_LOCAL_LOADERS)}; do
			if search --no-floppy --set=disk --file $loader; then
				chainloader ($disk)$loader
				boot
			fi
		done
		exit 1
	fi
	insmod chain
	insmod regexp
	if regexp '^hd0' "$root"; then
		chainloader (hd1)+1
	else
		chainloader (hd0)+1
	fi
}}"""


def menu(change: BootChange, lines: list[str], vendor: MenuEntry) -> list[str]:
    """Return the lines of all our entries, made from the entry ``vendor`` of the file ``lines``."""
    title = _quoted(model.printable_title(change.plan.title))
    out = [f"menuentry {title} --id {model.OWN}title {{ true }}"]
    for entry in change.plan.entries:
        out += _written(lines, vendor, change, entry)
    return [*out, *_LOCAL.splitlines()]


def _serial(console: str) -> list[str]:
    port = model.serial_port(console)
    if port is None:
        return []
    unit, baud_rate = port
    return [
        f"if serial --unit={unit} --speed={baud_rate}; then",
        "  terminal_input --append serial",
        "  terminal_output --append serial",
        "fi",
    ]


def edit(text: str, change: BootChange) -> str:
    """See :func:`iso_builder.bootconfig.edit`."""
    plan = change.plan
    lines = relabel(text, change.old_label, plan.label).splitlines()
    entries = read_entries("\n".join(lines))
    vendor = model.template(entries)
    ours = menu(change, lines, vendor)
    dropped = model.dropped_lines(entries, change)
    begin = next((n for n, line in enumerate(lines) if _BEGIN.match(line)), None)
    if begin is None:
        raise MediaError("the grub.cfg has no menu entry", UNKNOWN_LAYOUT_HINT)
    kernels = model.kernel_lines(entries)
    head = [
        *_serial(plan.serial or ""),
        f'set default="{model.OWN}{plan.entries[0].ident}"',
        f"set timeout={plan.timeout_s}",
        "",
    ]
    out: list[str] = []
    for number, line in enumerate(lines):
        if number == begin:
            out += [*head, *ours]
        if number in dropped or _SET.match(line):
            continue
        out.append(change.vendor_line(line) if number in kernels else line)
    return "\n".join(out) + "\n"
