"""isolinux.cfg: the BIOS menu of EL 6 to EL 9 (syslinux wiki, "Config" and "Menu")."""

from __future__ import annotations

import re

from iso_builder.bootconfig import commandline, model
from iso_builder.bootconfig.model import BootChange, LabelReference, MenuEntry
from iso_builder.plan import BootEntry

SIGNATURE = re.compile(r"(?im)^\s*(?:label\s+\S+|append\s+\S+)\s*$|^\s*default\s+\S+\.c32\s*$")

_KERNELS = ("kernel", "linux")
# Keywords that belong to the entry begun by the last `label`.
_OF_ENTRY = (*_KERNELS, "append", "initrd", "localboot", "com32", "boot", "ipappend", "sysappend")
_MENU_OF_ENTRY = (
    "label",
    "default",
    "indent",
    "hide",
    "disable",
    "passwd",
    "exit",
    "quit",
    "goto",
)


def _keyword(line: str) -> tuple[str, str]:
    """Return a line's lower-case keyword (with the word after ``menu``) and the text after it."""
    match = re.match(r"\s*(\S+)\s*(.*?)\s*$", line)
    if not match or match[1].startswith("#"):
        return "", ""
    word = match[1].lower()
    rest = match[2]
    if word in ("menu", "text") and rest:
        second, _, rest = rest.partition(" ")
        return f"{word} {second.lower()}", rest.strip()
    return word, rest


def _keywords(lines: list[str]) -> list[tuple[str, str]]:
    """Return keyword and text of every line; lines of help texts have no keyword."""
    found = []
    in_help = False
    for line in lines:
        keyword, rest = _keyword(line)
        if in_help and keyword != "endtext":
            keyword = "help"
            rest = ""
        in_help = keyword == "text help" or (in_help and keyword != "endtext")
        found.append((keyword, rest))
    return found


def _belongs(keyword: str) -> bool:
    word, _, second = keyword.partition(" ")
    if word == "menu":
        return second in _MENU_OF_ENTRY
    return word in (*_OF_ENTRY, "text", "help", "endtext")


def _entry(lines: list[str], first: int, last: int) -> MenuEntry:
    ident = title = kernel = command_line = ""
    initrds: tuple[str, ...] = ()
    line = first
    is_default = False
    for number in range(first, last + 1):
        keyword, rest = _keyword(lines[number])
        if keyword == "label":
            ident = rest
        elif keyword == "menu label":
            title = rest.replace("^", "")
        elif keyword == "menu default":
            is_default = True
        elif keyword in _KERNELS:
            kernel = rest
        elif keyword == "initrd":
            initrds = tuple(rest.split(","))
        elif keyword == "append":
            command_line = rest
            line = number
    return MenuEntry(
        ident=ident,
        title=title or ident,
        kernel=kernel,
        command_line=command_line,
        initrds=initrds,
        line=line + 1,
        first=first,
        last=last,
        is_default=is_default,
    )


def read_entries(text: str) -> tuple[MenuEntry, ...]:
    """Return every ``label`` entry of the file."""
    lines = text.splitlines()
    spans: list[list[int]] = []  # the first and last line of each entry
    default = ""
    is_open = False
    for number, (keyword, rest) in enumerate(_keywords(lines)):
        if keyword == "label":
            spans.append([number, number])
            is_open = True
        elif keyword == "default" and not is_open:
            default = rest
        elif _belongs(keyword) and is_open:
            spans[-1][1] = number
        elif keyword.startswith("menu"):
            is_open = False
    entries = [_entry(lines, first, last) for first, last in spans]
    if not any(entry.is_default for entry in entries):
        entries = [model.with_default(entry, entry.ident == default) for entry in entries]
    return tuple(entries)


def _is_command(line: str) -> bool:
    keyword, _ = _keyword(line)
    return keyword in ("append", *_KERNELS)


def label_references(text: str) -> tuple[LabelReference, ...]:
    """Return the labels in ``append`` lines, including the global one."""
    references = []
    for line_number, line in enumerate(text.splitlines(), 1):
        if _is_command(line):
            _, arguments = _keyword(line)
            for name, label in commandline.labels(arguments):
                references.append(LabelReference(line_number, name, label))
    return tuple(references)


def relabel(text: str, old: str, new: str) -> str:
    """Replace the label in every ``append`` line."""
    return "".join(
        commandline.move_label(line, old, new) if _is_command(line) else line
        for line in text.splitlines(keepends=True)
    )


def _written(
    lines: list[str], vendor: MenuEntry, change: BootChange, entry: BootEntry
) -> list[str]:
    """Return one of our entries: the vendor's with another title and command line."""
    indent = "  "
    out = [f"label {model.OWN}{entry.ident}"]
    out.append(f"{indent}menu label {model.printable_title(entry.title).replace('^', '')}")
    if entry is change.plan.entries[0]:
        out.append(f"{indent}menu default")
    has_append = False
    more = ",".join(entry.initrds)
    for number in range(vendor.first, vendor.last + 1):
        keyword, rest = _keyword(lines[number])
        if keyword == "append":
            has_append = True
            if more and not vendor.initrds:
                rest = re.sub(r"(?<!\S)initrd=\S+", lambda match: f"{match[0]},{more}", rest)
            out.append(f"{indent}append {change.command_line(rest, entry)}")
        elif keyword == "initrd":
            out.append(f"{indent}initrd {rest},{more}" if more else f"{indent}initrd {rest}")
        elif keyword in _OF_ENTRY:
            out.append(f"{indent}{keyword} {rest}")
    if not has_append:
        out.append(f"{indent}append {change.command_line('', entry)}")
    out.append("")
    return out


def menu(change: BootChange, lines: list[str], vendor: MenuEntry) -> list[str]:
    """Return the lines of all our entries, made from the entry ``vendor`` of the file ``lines``."""
    out = []
    for entry in change.plan.entries:
        out += _written(lines, vendor, change, entry)
    out += [
        f"label {model.OWN}local",
        f"  menu label {model.LOCAL_TITLE}",
        "  localboot 0xffff",
        "",
    ]
    return out


def _kept(keyword: str, in_submenu: bool, has_serial: bool) -> bool:
    """Return whether to keep a line of the vendor's, which our own lines do not replace."""
    if keyword in ("menu default", "menu hidden", "menu autoboot", "ontimeout", "totaltimeout"):
        return False
    if keyword in ("timeout", "menu title"):
        return in_submenu
    return not (keyword == "serial" and has_serial)


def edit(text: str, change: BootChange) -> str:
    """See :func:`iso_builder.bootconfig.edit`."""
    plan = change.plan
    lines = relabel(text, change.old_label, plan.label).splitlines()
    entries = read_entries("\n".join(lines))
    ours = menu(change, lines, model.template(entries))
    dropped = model.dropped_lines(entries, change)
    port = model.serial_port(plan.serial) if plan.serial else None
    # isolinux counts tenths of seconds, and 0 would wait for ever.
    head = [
        f"timeout {max(plan.timeout_s * 10, 1)}",
        f"menu title {model.printable_title(plan.title)}",
    ]
    keywords = _keywords(lines)
    begin = next(n for n, (word, _) in enumerate(keywords) if word in ("label", "menu begin"))
    out: list[str] = []
    if port:
        unit, baud_rate = port
        out.append(f"serial {unit} {baud_rate}")
    kernels = model.kernel_lines(entries)
    depth = 0
    for number, (line, (keyword, rest)) in enumerate(zip(lines, keywords, strict=True)):
        if number == begin:
            out += [*head, "", *ours]
        if keyword == "menu begin":
            depth += 1
        elif keyword == "menu end":
            depth -= 1
        if number in dropped:
            continue
        if not _kept(keyword, in_submenu=depth > 0, has_serial=port is not None):
            continue
        if keyword == "default" and not rest.lower().endswith(".c32"):
            out.append(f"default {model.OWN}{plan.entries[0].ident}")
        else:
            out.append(change.vendor_line(line) if number in kernels else line)
    return "\n".join(out) + "\n"
