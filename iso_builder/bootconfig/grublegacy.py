"""BOOTX64.conf of EL 6: the menu of GRUB 0.97 built for UEFI (GRUB legacy manual, chapter 13)."""

from __future__ import annotations

import re
from dataclasses import replace

from iso_builder.bootconfig import commandline, model
from iso_builder.bootconfig.model import BootChange, LabelReference, MenuEntry
from iso_builder.errors import MediaError
from iso_builder.plan import BootEntry

SIGNATURE = re.compile(r"(?m)^\s*title\s+\S.*$")

_TITLE = re.compile(r"^\s*title\s+(?P<title>.*?)\s*$")
_KERNEL = re.compile(r"^(?P<lead>\s*kernel\s+)(?P<kernel>\S+)(?P<args>.*)$")
_INITRD = re.compile(r"^(?P<lead>\s*initrd\s+)(?P<files>.*)$")
_OPTION = re.compile(r"^\s*(?P<name>default|timeout|fallback|hiddenmenu)\b(?P<value>.*)$")

# This GRUB has no command that continues with the firmware's next boot option.
_LOCAL_TITLE = f"{model.LOCAL_TITLE} (restarts: take the medium out)"


def _default_index(lines: list[str]) -> int:
    """Return the index that the ``default`` option names; 0 if it is missing or no number."""
    for line in lines:
        match = _OPTION.match(line)
        if match and match["name"] == "default":
            value = match["value"].strip(" \t=")
            return int(value) if value.isdecimal() else 0
    return 0


def _own_entry_id(lines: list[str]) -> str:
    """Return the ID of an entry that b2ct added, or "" for any other entry.

    GRUB legacy has no entry IDs, so b2ct writes its own into a comment in the entry's ``lines``.
    """
    for line in lines:
        if match := re.match(rf"\s*#\s*({model.OWN}\S+)", line):
            return match[1]
    return ""


def read_entries(text: str) -> tuple[MenuEntry, ...]:
    """Return every ``title`` entry of the file."""
    lines = text.splitlines()
    default = _default_index(lines)
    title_lines = [
        line_index for line_index, line_text in enumerate(lines) if _TITLE.match(line_text)
    ]
    entries = []
    for index, first in enumerate(title_lines):
        end = title_lines[index + 1] if index + 1 < len(title_lines) else len(lines)
        title = _TITLE.match(lines[first])
        assert title is not None
        ident = _own_entry_id(lines[first:end])
        entry = model.grub_entry(
            lines, range(first, end), (_KERNEL, _INITRD), ident, title["title"]
        )
        entries.append(replace(entry, is_default=index == default))
    return tuple(entries)


def label_references(text: str) -> tuple[LabelReference, ...]:
    """Return the labels in ``kernel`` lines."""
    references = []
    for line_number, line in enumerate(text.splitlines(), 1):
        if match := _KERNEL.match(line):
            for name, label in commandline.labels(match["args"]):
                references.append(LabelReference(line_number, name, label))
    return tuple(references)


def relabel(text: str, old: str, new: str) -> str:
    """Replace the label in every ``kernel`` line."""
    return "".join(
        commandline.move_label(line, old, new) if _KERNEL.match(line) else line
        for line in text.splitlines(keepends=True)
    )


def _render_entry(
    lines: list[str], original: MenuEntry, change: BootChange, entry: BootEntry
) -> list[str]:
    """Return the lines of a b2ct entry: a copy of ``original`` with new title and arguments."""
    if entry.initrds:
        raise MediaError(
            f"the UEFI boot loader of EL 6 loads one initrd only (entry {entry.title!r})",
            "leave the additional initrds out, or use a newer release",
        )
    output_lines = [f"title {model.printable_title(entry.title)}", f"\t# {model.OWN}{entry.ident}"]
    for line in lines[original.first + 1 : original.last + 1]:
        body = line.strip()
        if match := _KERNEL.match(body):
            args = change.command_line(match["args"].strip(), entry)
            body = f"{match['lead']}{match['kernel']} {args}".rstrip()
        if body:
            output_lines.append(f"\t{body}")
    return output_lines


def edit(text: str, change: BootChange) -> str:
    """Add the plan's entries to a GRUB legacy menu; see :func:`iso_builder.bootconfig.edit`."""
    plan = change.plan
    lines = relabel(text, change.old_label, plan.label).splitlines()
    entries = read_entries("\n".join(lines))
    template_entry = model.template(entries)
    new_entries = []
    for entry in plan.entries:
        new_entries += _render_entry(lines, template_entry, change, entry)
    new_entries += [f"title {_LOCAL_TITLE}", f"\t# {model.OWN}local", "\treboot"]
    dropped_lines = model.dropped_lines(entries, change)
    kernel_lines = model.kernel_lines(entries)
    timeout_lines = [] if plan.timeout_s is None else [f"timeout={plan.timeout_s}"]
    output_lines: list[str] = []
    for line_index, line in enumerate(lines):
        if line_index == entries[0].first:
            output_lines += ["default=0", *timeout_lines, *new_entries]
        if line_index in dropped_lines or (_OPTION.match(line) and line_index < entries[0].first):
            continue
        output_lines.append(change.vendor_line(line) if line_index in kernel_lines else line)
    return "\n".join(output_lines) + "\n"
