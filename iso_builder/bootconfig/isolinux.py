"""isolinux.cfg: the BIOS menu of EL 6 to EL 9 (syslinux wiki, "Config" and "Menu")."""

from __future__ import annotations

import re
from dataclasses import replace

from iso_builder.bootconfig import commandline, model
from iso_builder.bootconfig.model import BootChange, LabelReference, MenuEntry
from iso_builder.plan import BootEntry

SIGNATURE = re.compile(r"(?im)^\s*(?:label\s+\S+|append\s+\S+)\s*$|^\s*default\s+\S+\.c32\s*$")

_KERNEL_KEYWORDS = ("kernel", "linux")
# Keywords that belong to the entry that the last `label` line started.
_ENTRY_KEYWORDS = (
    *_KERNEL_KEYWORDS,
    "append",
    "initrd",
    "localboot",
    "com32",
    "boot",
    "ipappend",
    "sysappend",
)
_ENTRY_MENU_KEYWORDS = (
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


def _split_keyword(line: str) -> tuple[str, str]:
    """Split a line into its lower-case keyword, such as ``menu label``, and its value."""
    match = re.match(r"\s*(\S+)\s*(.*?)\s*$", line)
    if not match or match[1].startswith("#"):
        return "", ""
    keyword = match[1].lower()
    value = match[2]
    if keyword in ("menu", "text") and value:
        subkeyword, _, value = value.partition(" ")
        return f"{keyword} {subkeyword.lower()}", value.strip()
    return keyword, value


def _split_lines(lines: list[str]) -> list[tuple[str, str]]:
    """Return (keyword, value) for every line; lines of help text get the keyword ``help``."""
    pairs = []
    in_help = False
    for line in lines:
        keyword, value = _split_keyword(line)
        if in_help and keyword != "endtext":
            keyword = "help"
            value = ""
        in_help = keyword == "text help" or (in_help and keyword != "endtext")
        pairs.append((keyword, value))
    return pairs


def _belongs_to_entry(keyword: str) -> bool:
    """Return whether a keyword is part of an entry, rather than a setting of the menu."""
    first_word, _, subkeyword = keyword.partition(" ")
    if first_word == "menu":
        return subkeyword in _ENTRY_MENU_KEYWORDS
    return first_word in (*_ENTRY_KEYWORDS, "text", "help", "endtext")


def _parse_entry(lines: list[str], first: int, last: int) -> MenuEntry:
    """Parse the ``label`` entry from line index ``first`` to ``last``, inclusive."""
    ident = title = kernel = command_line = ""
    initrds: tuple[str, ...] = ()
    append_line = first
    is_default = False
    for line_index in range(first, last + 1):
        keyword, value = _split_keyword(lines[line_index])
        if keyword == "label":
            ident = value
        elif keyword == "menu label":
            title = value.replace("^", "")
        elif keyword == "menu default":
            is_default = True
        elif keyword in _KERNEL_KEYWORDS:
            kernel = value
        elif keyword == "initrd":
            initrds = tuple(value.split(","))
        elif keyword == "append":
            command_line = value
            append_line = line_index
    return MenuEntry(
        ident=ident,
        title=title or ident,
        kernel=kernel,
        command_line=command_line,
        initrds=initrds,
        line=append_line + 1,
        first=first,
        last=last,
        is_default=is_default,
    )


def read_entries(text: str) -> tuple[MenuEntry, ...]:
    """Return every ``label`` entry of the file."""
    lines = text.splitlines()
    spans: list[list[int]] = []  # the first and last line of each entry
    default = ""
    in_entry = False
    for line_index, (keyword, value) in enumerate(_split_lines(lines)):
        if keyword == "label":
            spans.append([line_index, line_index])
            in_entry = True
        elif keyword == "default" and not in_entry:
            default = value
        elif _belongs_to_entry(keyword) and in_entry:
            spans[-1][1] = line_index
        elif keyword.startswith("menu"):
            in_entry = False
    entries = [_parse_entry(lines, first, last) for first, last in spans]
    if not any(entry.is_default for entry in entries):
        entries = [replace(entry, is_default=entry.ident == default) for entry in entries]
    return tuple(entries)


def _has_kernel_arguments(line: str) -> bool:
    keyword, _ = _split_keyword(line)
    return keyword in ("append", *_KERNEL_KEYWORDS)


def label_references(text: str) -> tuple[LabelReference, ...]:
    """Return the labels in ``append`` lines, including the global one."""
    references = []
    for line_number, line in enumerate(text.splitlines(), 1):
        if _has_kernel_arguments(line):
            _, arguments = _split_keyword(line)
            for name, label in commandline.labels(arguments):
                references.append(LabelReference(line_number, name, label))
    return tuple(references)


def relabel(text: str, old: str, new: str) -> str:
    """Replace the label in every ``append`` line."""
    return "".join(
        commandline.move_label(line, old, new) if _has_kernel_arguments(line) else line
        for line in text.splitlines(keepends=True)
    )


def _render_entry(
    lines: list[str], original: MenuEntry, change: BootChange, entry: BootEntry
) -> list[str]:
    """Return the lines of a b2ct entry: a copy of ``original`` with new title and arguments."""
    indent = "  "
    output_lines = [f"label {model.OWN}{entry.ident}"]
    output_lines.append(f"{indent}menu label {model.printable_title(entry.title).replace('^', '')}")
    if entry is change.plan.entries[0]:
        output_lines.append(f"{indent}menu default")
    has_append = False
    extra_initrds = ",".join(entry.initrds)
    for line_index in range(original.first, original.last + 1):
        keyword, value = _split_keyword(lines[line_index])
        if keyword == "append":
            has_append = True
            if extra_initrds and not original.initrds:
                value = re.sub(
                    r"(?<!\S)initrd=\S+", lambda match: f"{match[0]},{extra_initrds}", value
                )
            output_lines.append(f"{indent}append {change.command_line(value, entry)}")
        elif keyword == "initrd":
            output_lines.append(
                f"{indent}initrd {value},{extra_initrds}"
                if extra_initrds
                else f"{indent}initrd {value}"
            )
        elif keyword in _ENTRY_KEYWORDS:
            output_lines.append(f"{indent}{keyword} {value}")
    if not has_append:
        output_lines.append(f"{indent}append {change.command_line('', entry)}")
    output_lines.append("")
    return output_lines


def menu(change: BootChange, lines: list[str], vendor: MenuEntry) -> list[str]:
    """Return the lines of b2ct's menu: the plan's entries, and one for the local disk.

    The plan's entries are copies of ``vendor``, the distribution's installer entry in the file's
    ``lines``.
    """
    output_lines = []
    for entry in change.plan.entries:
        output_lines += _render_entry(lines, vendor, change, entry)
    output_lines += [
        f"label {model.OWN}local",
        f"  menu label {model.LOCAL_TITLE}",
        "  localboot 0xffff",
        "",
    ]
    return output_lines


def _keeps_original_line(keyword: str, in_submenu: bool, has_serial: bool) -> bool:
    """Return whether a line of the distribution's menu stays in the edited menu.

    b2ct sets its own default entry, timeout, title and, with ``has_serial``, serial port, so lines
    that compete with those are dropped. A submenu keeps its timeout and title.
    """
    if keyword in ("menu default", "menu hidden", "menu autoboot", "ontimeout", "totaltimeout"):
        return False
    if keyword in ("timeout", "menu title"):
        return in_submenu
    return not (keyword == "serial" and has_serial)


def edit(text: str, change: BootChange) -> str:
    """Add the plan's entries to an isolinux.cfg; see :func:`iso_builder.bootconfig.edit`."""
    plan = change.plan
    lines = relabel(text, change.old_label, plan.label).splitlines()
    entries = read_entries("\n".join(lines))
    new_entries = menu(change, lines, model.template(entries))
    dropped_lines = model.dropped_lines(entries, change)
    port = model.serial_port(plan.serial) if plan.serial else None
    settings = [
        model.syslinux_timeout(plan),
        f"menu title {model.printable_title(plan.title)}",
    ]
    keywords = _split_lines(lines)
    first_entry_line = next(
        line_index
        for line_index, (line_keyword, _) in enumerate(keywords)
        if line_keyword in ("label", "menu begin")
    )
    output_lines: list[str] = []
    if port:
        unit, baud_rate = port
        output_lines.append(f"serial {unit} {baud_rate}")
    kernel_lines = model.kernel_lines(entries)
    submenu_depth = 0
    for line_index, (line, (keyword, value)) in enumerate(zip(lines, keywords, strict=True)):
        if line_index == first_entry_line:
            output_lines += [*settings, "", *new_entries]
        if keyword == "menu begin":
            submenu_depth += 1
        elif keyword == "menu end":
            submenu_depth -= 1
        if line_index in dropped_lines:
            continue
        if not _keeps_original_line(
            keyword, in_submenu=submenu_depth > 0, has_serial=port is not None
        ):
            continue
        if keyword == "default" and not value.lower().endswith(".c32"):
            output_lines.append(f"default {model.OWN}{plan.entries[0].ident}")
        else:
            output_lines.append(change.vendor_line(line) if line_index in kernel_lines else line)
    return "\n".join(output_lines) + "\n"
