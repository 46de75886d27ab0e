"""Shell completion of nodes, stages, check areas, base media and USB keys.

After an error nothing is suggested, because a message would disturb the command line. If site.yml
is unfinished, the part that can be parsed is used.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable
from pathlib import Path

import click
from click.shell_completion import CompletionItem, split_arg_string

from b2ct.commands._site_path import SitePath

_Values = Callable[[click.Context], Iterable[str]]
_Completion = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]


def _completion(values: _Values) -> _Completion:
    """Turn a function that returns all values into a click completion for a prefix.

    Values that the command line already has are left out. After any error, nothing is suggested.
    """

    @functools.wraps(values)
    def complete(
        ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        try:
            matches = [value for value in values(ctx) if value.startswith(incomplete)]
        except Exception:  # noqa: BLE001, RUF100 - a traceback would be written into the command line
            return []
        already_given = ctx.params.get(param.name or "") or ()
        return [CompletionItem(value) for value in matches if value not in already_given]

    return complete


def _site_file(ctx: click.Context) -> Path:
    """Return the site.yml that the command line names.

    Click does not parse the other arguments while the value of an option is completed. The whole
    command line is in COMP_WORDS, which the shell sets.
    """
    from b2ct.load.site import site_file

    if ctx.params.get("site"):
        return site_file(ctx.params["site"])
    argv = split_arg_string(os.environ.get("COMP_WORDS", ""))
    folders = (SitePath().convert(argument, None, None) for argument in argv[1:])
    return next(folder / "site.yml" for folder in folders if (folder / "site.yml").exists())


def _section_names(section: str, ctx: click.Context) -> Iterable[str]:
    """Return the names in a section of site.yml."""
    from b2ct.load.document import parse

    file = _site_file(ctx)
    return map(str, parse(file.read_text(encoding="utf-8"), str(file)).data[section])


nodes = _completion(functools.partial(_section_names, "nodes"))
workers = _completion(functools.partial(_section_names, "workers"))


@_completion
def stages(_ctx: click.Context) -> Iterable[str]:
    """Return the stages of a deployment."""
    from b2ct.declarations.stages import STAGES

    return STAGES


@_completion
def check_areas(ctx: click.Context) -> Iterable[str]:
    """Return the areas (groups of checks) of `b2ct verify`, including the site's own."""
    from b2ct.verify.areas import BUILTIN_CHECKS, SITE_CHECKS, areas

    return (area.name for area in areas((BUILTIN_CHECKS, _site_file(ctx).parent / SITE_CHECKS)))


@_completion
def catalogue(_ctx: click.Context) -> Iterable[str]:
    """Return the IDs of all base media in the catalogue."""
    from b2ct.downloads.catalogue import load_catalogue

    return (entry.id for entry in load_catalogue().entries)


@_completion
def downloaded_media(_ctx: click.Context) -> Iterable[str]:
    """Return the IDs of the base media that are downloaded."""
    from b2ct.downloads.store import Store

    return dict.fromkeys(record.id for record in Store().present() if record.id)


@_completion
def installer_media(_ctx: click.Context) -> Iterable[str]:
    """Return the IDs of the downloaded base media from which install media can be made."""
    from b2ct.downloads.catalogue import BaseKind
    from b2ct.downloads.store import Store

    records = (record for record in Store().present() if record.kind is not BaseKind.CLOUD_IMAGE)
    return dict.fromkeys(record.id for record in records if record.id)


@_completion
def usb_keys(ctx: click.Context) -> Iterable[str]:
    """Return the stable device names of the USB keys that can be written to."""
    from iso_builder.devices import Host, list_devices
    from iso_builder.writer import refusals

    devices = list_devices(ctx.find_object(Host) or Host())
    return (
        str(device.stable_name) for device in devices if device.stable_name and not refusals(device)
    )
