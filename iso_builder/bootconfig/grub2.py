"""grub.cfg: the UEFI menu since EL 7, and the BIOS menu since EL 10 (GRUB manual, chapter 16)."""

from __future__ import annotations

import re
from dataclasses import replace

from iso_builder.bootconfig import commandline, model
from iso_builder.bootconfig.model import BootChange, LabelReference, MenuEntry
from iso_builder.errors import UNKNOWN_LAYOUT_HINT, MediaError
from iso_builder.plan import BootEntry

SIGNATURE = re.compile(r"(?m)^\s*(?:menuentry|submenu)\s+[\"'\S].*\{")

_NO_TIMEOUT = -1
_ENTRY_HEADER = re.compile(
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
# -l may come before the other options; the label is then the last argument.
_SEARCH_LABEL_LAST = re.compile(
    r"""(?x)^(?P<lead>\s*search\s+(?:.*\s)?(?:-l|--label|--fs-label)\s+(?:--?[A-Za-z][\w-]*(?:=\S+)?\s+)+)
    (?P<label>'[^']*'|"[^"]*"|(?!-)(?:\\[ ]|[^\s'"])+)\s*$"""
)


def _unquoted(text: str) -> str:
    return text[1:-1] if text[:1] in ("'", '"') else text.replace("\\ ", " ")


def _quoted(text: str) -> str:
    """Return a text in single quotes, in which grub expands nothing."""
    return "'" + text.replace("'", "'\\''") + "'"


def _match_search(line: str) -> re.Match[str] | None:
    """Match a ``search`` command that names a volume label."""
    return _SEARCH_LABEL_LAST.match(line) or _SEARCH.match(line)


def _default_entry(lines: list[str]) -> str:
    """Return the value of ``set default=``, or ``0`` if the menu does not set it."""
    for line in lines:
        match = _SET.match(line)
        if match and match["name"] == "default":
            return match["value"].strip().strip("\"'")
    return "0"


def _parse_entry(lines: list[str], first: int, last: int) -> MenuEntry:
    """Parse the ``menuentry`` block from line index ``first`` to ``last``, inclusive."""
    header = _ENTRY_HEADER.match(lines[first])
    assert header is not None
    id_match = _ID.search(header["rest"])
    ident = id_match["id"] if id_match else ""
    title = _unquoted(header["title"])
    return model.grub_entry(lines, range(first, last + 1), (_KERNEL, _INITRD), ident, title)


def read_entries(text: str) -> tuple[MenuEntry, ...]:
    """Return every ``menuentry`` of the file, including those of submenus.

    Braces are tracked to find where each entry ends. An entry that ends in ``{ true }`` takes one
    line, like the heading that b2ct adds.
    """
    lines = text.splitlines()
    default = _default_entry(lines)
    entries: list[MenuEntry] = []
    open_blocks: list[tuple[str, int]] = []  # the kind and first line of each open brace
    top_level_count = 0  # how many entries and submenus the main menu has so far
    position_by_line: dict[int, str] = {}
    for line_index, line in enumerate(lines):
        stripped = line.split(" #")[0].strip()
        if stripped.startswith("#"):
            continue
        if stripped.endswith("{") or stripped.endswith("{ true }"):
            header = _ENTRY_HEADER.match(line)
            kind = header["kind"] if header else ""
            if kind and not open_blocks:
                position_by_line[line_index] = str(top_level_count)
                top_level_count += 1
            if stripped.endswith("{"):
                open_blocks.append((kind, line_index))
            elif kind == "menuentry":
                entries.append(_parse_entry(lines, line_index, line_index))
        elif stripped == "}" and open_blocks:
            kind, first = open_blocks.pop()
            if kind == "menuentry":
                entries.append(_parse_entry(lines, first, line_index))
    entries.sort(key=lambda entry: entry.first)
    marked_entries = []
    for entry in entries:
        # The default entry is named by its position, its ID or its title.
        entry_names = (position_by_line.get(entry.first, "-"), entry.ident or "-", entry.title)
        marked_entries.append(replace(entry, is_default=default in entry_names))
    return tuple(marked_entries)


def label_references(text: str) -> tuple[LabelReference, ...]:
    """Return the labels in ``search`` commands and kernel command lines."""
    references = []
    for line_index, line in enumerate(text.splitlines()):
        if match := _match_search(line):
            references.append(LabelReference(line_index + 1, "search", _unquoted(match["label"])))
        elif match := _KERNEL.match(line):
            references += [
                LabelReference(line_index + 1, name, label)
                for name, label in commandline.labels(match["args"])
            ]
    return tuple(references)


def relabel(text: str, old: str, new: str) -> str:
    """Replace the label in ``search`` commands and kernel command lines."""
    output_lines = []
    for line in text.splitlines(keepends=True):
        match = _match_search(line)
        if match and _unquoted(match["label"]) == old:
            quote = match["label"][0]
            new_label = f"{quote}{new}{quote}" if quote in "'\"" else new
            start, end = match.span("label")
            output_lines.append(line[:start] + new_label + line[end:])
        elif _KERNEL.match(line):
            output_lines.append(commandline.move_label(line, old, new))
        else:
            output_lines.append(line)
    return "".join(output_lines)


def _render_entry(
    lines: list[str], original: MenuEntry, change: BootChange, entry: BootEntry
) -> list[str]:
    """Return the lines of a b2ct entry: a copy of ``original`` with new title and arguments."""
    header = _ENTRY_HEADER.match(lines[original.first])
    assert header is not None
    header_tail = re.sub(_ID, "", header["rest"]).strip()
    title = _quoted(model.printable_title(entry.title))
    output_lines = [f"menuentry {title} --id {model.OWN}{entry.ident} {header_tail}"]
    for line in lines[original.first + 1 : original.last]:
        body = line.strip()
        if match := _KERNEL.match(body):
            if body.endswith("\\"):
                raise MediaError(
                    f"the kernel command line of {original.title!r} goes on in a second line",
                    UNKNOWN_LAYOUT_HINT,
                )
            args = change.command_line(match["args"].strip(), entry)
            body = f"{match['lead']}{match['kernel']} {args}"
        elif _INITRD.match(body) and entry.initrds:
            body = f"{body.rstrip()} {' '.join(entry.initrds)}"
        output_lines.append(f"\t{body}")
    return [*output_lines, "}"]


# The UEFI loaders of the systems that this medium installs. The medium has none of these folders.
_LOCAL_LOADERS = (
    *(f"/EFI/{name}/shimx64.efi" for name in ("almalinux", "rocky", "centos", "redhat", "debian")),
    "/EFI/debian/grubx64.efi",
)
# In UEFI, start the disk's own loader: after a plain `exit`, which reports success, the firmware
# would show its set-up screen instead of booting from the disk (UEFI 2.10, section 3.1.1). With Red
# Hat's GRUB, `exit 1` continues with the next boot option; others ignore the 1. In BIOS, start the
# first disk that is not the medium; `root` names the medium.
_LOCAL_BOOT_ENTRY = f"""\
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
    """Return the lines of b2ct's menu: a heading, the plan's entries, and the local disk.

    The plan's entries are copies of ``vendor``, the distribution's installer entry in the file's
    ``lines``.
    """
    title = _quoted(model.printable_title(change.plan.title))
    output_lines = [f"menuentry {title} --id {model.OWN}title {{ true }}"]
    for entry in change.plan.entries:
        output_lines += _render_entry(lines, vendor, change, entry)
    return [*output_lines, *_LOCAL_BOOT_ENTRY.splitlines()]


def _serial_console_lines(console: str) -> list[str]:
    """Return the GRUB commands that enable a serial console; none for another device."""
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
    """Add the plan's entries to a grub.cfg; see :func:`iso_builder.bootconfig.edit`."""
    plan = change.plan
    lines = relabel(text, change.old_label, plan.label).splitlines()
    entries = read_entries("\n".join(lines))
    template_entry = model.template(entries)
    new_entries = menu(change, lines, template_entry)
    dropped_lines = model.dropped_lines(entries, change)
    first_entry_line = next(index for index, line in enumerate(lines) if _ENTRY_HEADER.match(line))
    kernel_lines = model.kernel_lines(entries)
    settings = [
        *_serial_console_lines(plan.serial or ""),
        f'set default="{model.OWN}{plan.entries[0].ident}"',
        f"set timeout={_NO_TIMEOUT if plan.timeout_s is None else plan.timeout_s}",
        "",
    ]
    output_lines: list[str] = []
    for line_index, line in enumerate(lines):
        if line_index == first_entry_line:
            output_lines += [*settings, *new_entries]
        if line_index in dropped_lines or _SET.match(line):
            continue
        output_lines.append(change.vendor_line(line) if line_index in kernel_lines else line)
    return "\n".join(output_lines) + "\n"
