"""Turn pydantic's validation errors into messages for admins, each with its line."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, get_origin

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Problem
from b2ct.load import shape
from b2ct.load.document import Document
from b2ct.load.usual_words import own_word
from b2ct.load.working_form import working_form
from b2ct.model import Site
from b2ct.model.marks import DURATIONS, Unit
from b2ct.model.networks.bonding import OPTIONS as BOND_OPTIONS
from b2ct.model.nodes.releases import ReleaseId, release_hint
from b2ct.model.types import PATTERNS, decimal_comma
from b2ct.text.suggest import misspelt

_TEXT_TYPES = frozenset({"string_type", "enum", "literal_error", "is_instance_of"})
_LIST_TYPES = frozenset({"tuple_type", "list_type"})
_MAP_TYPES = frozenset({"model_type", "dict_type", "model_attributes_type", "dataclass_type"})
_NOT_NUMBERS = frozenset(
    {"int_type", "int_parsing", "int_from_float", "int_parsing_size", "float_type", "float_parsing"}
)
_TRUTH_TYPES = frozenset({"bool_type", "bool_parsing"})
_SWITCH_WORDS = ("true", "yes", "on", "false", "no", "off")
_MOST_KEYS = 30
_GENERAL_SECTIONS = ("site", "install", "opennebula", "node_defaults")
_OF_MACHINE = "hardware.<name>.{0} or nodes.<name>.{0}".format
#: What people try who know kickstarts, other tools or the kernel, and the key for it.
_INSTEAD = {
    name: key
    for names, key in (
        ("kernel_arguments kernel_args kernel_params kernel_parameters append cmdline",
         _OF_MACHINE("kernel_arguments")),
        ("passthrough pci pci_devices pci_passthrough gpu gpus vfio", _OF_MACHINE("passthrough")),
        ("post post_install postinstall post_script late_command",
         "install.script; for steps after the installation, as site.playbooks"),
    )
    for name in names.split()
}  # fmt: skip
#: What people write for a node's only MAC address or IP address, and the setting for it.
_OF_NODE = {
    **dict.fromkeys(("mac", "mac_address", "hwaddr"), "macs"),
    **dict.fromkeys(("ip", "ipv4", "ip_address", "address", "ansible_host"), "addresses"),
}


def data_path(location: Sequence[str | int], data: Any) -> YamlPath:  # noqa: ANN401 - raw YAML
    """Return the part of pydantic's location that is in the file.

    pydantic puts names of types among the keys where a value may be of several types.
    """
    path: list[str | int] = []
    here = data
    for step in location:
        is_key = isinstance(here, dict) and step in here
        is_index = isinstance(here, list) and step in range(len(here))
        if is_key or is_index:
            here = here[step]
            path.append(step)
    return tuple(path)


def explain(
    errors: Sequence[Mapping[str, Any]], document: Document, root: type[BaseModel] = Site
) -> list[Problem]:
    """Turn pydantic's errors into problems, one for each place of the file."""
    problems: dict[YamlPath, Problem] = {}
    meant = set()
    for error in errors:
        if error["type"] == "extra_forbidden":
            intended_key = _meant_key(data_path(error["loc"], document.data), document, root)
            meant.add((*error["loc"][:-1], intended_key))
    for error in errors:
        if error["type"] == "missing" and error["loc"] in meant:
            continue  # reported at the misspelt key
        if error["type"] == "too_short" and len(error["input"]) >= error["ctx"]["min_length"]:
            continue  # the entries are wrong, and each is reported
        location = error["loc"]
        path = data_path(location, document.data)
        if path in document.reported:
            continue
        message, hint, path = _message(error, path, document, root)
        text = message if path == ("plugin",) else f"{dotted(path)}: {message}"
        problems.setdefault(path, Problem(document.file, document.line(path), text, hint))
    return list(problems.values())


def _message(
    error: Mapping[str, Any], path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str, YamlPath]:
    kind: str = error["type"]
    context = error.get("ctx", {})
    if kind == "missing":
        name = str(error["loc"][-1])
        return *_missing(path, name, root), (*path, name)
    if kind == "extra_forbidden":
        return *_unknown(path, error["input"], document, root), path
    if error["loc"] and error["loc"][-1] == "[key]":
        return *_bad_key(str(error["input"]), kind, context), path
    if kind == "value_error":
        return *_split(str(context["error"])), path
    if error["input"] is None and path != ("plugin",):
        return *_empty(path, document.raw(path), root), path
    return *_bad_value(error, path, document, root), path


def _bad_value(
    error: Mapping[str, Any], path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    kind = error["type"]
    value = error["input"]
    if path == ("plugin",):
        return (
            "plugin: this is the name of another inventory plugin",
            "write 'plugin: b2ct.cloud.site'",
        )
    if path == ("format",):
        return "this is not a format of this file", "write 'format: 1', or remove the line"
    if kind in _NOT_NUMBERS:
        return _not_a_number(kind, value, path, document, root)
    message, hint = _wrong_value(kind, value, error.get("ctx", {}), document.raw(path))
    if kind in _MAP_TYPES | _LIST_TYPES:
        return message, _right_shape(value, path, document, root) or hint
    if value == "swap" and path[-3:-2] == ("volumes",):
        return message, "for swap space, write purpose: swap in its place"
    return message, hint


def _right_shape(value: object, path: YamlPath, document: Document, root: type[BaseModel]) -> str:
    """Return how to write a value as the section or list that is expected; empty if unknown."""
    fields = shape.fields(path, root)
    is_switch = str(value).lower() in _SWITCH_WORDS
    if not is_switch and (form := working_form(value, path, document.data, root)):
        return f"write {form}"
    if path[-1:] == ("nics",) and isinstance(value, dict):
        return f"write [{', '.join(value)}]; a node's MAC addresses go under macs:"
    if path[-2:-1] == ("attach",) and isinstance(value, list):
        return "write {device: NIC}; for several NICs, list them under bonds: and name the bond"
    return _as_section(value, fields) or _first_settings(fields)


def _first_settings(fields: Mapping[str, FieldInfo]) -> str:
    """Return how to begin a section: with its required settings, or else with its first ones."""
    required = [name for name, field in fields.items() if field.is_required()]
    if required:
        entries = ", ".join(f"{name}: …" for name in required)
        return f"write it as {{{entries}}}"
    if fields:
        return f"indent its settings, such as {', '.join(list(fields)[:5])}"
    return ""


def _as_section(value: object, fields: Mapping[str, FieldInfo]) -> str:
    """Return how to write a single value as the section that is expected; empty if unknown."""
    required = [name for name, field in fields.items() if field.is_required()]
    if isinstance(value, dict | list) or not fields:
        return ""
    if str(value).lower() in _SWITCH_WORDS:
        if "enabled" in fields:
            return f"write {{enabled: {str(value).lower()}}}"
        if required:
            return f"to enable it, write {', '.join(required)} below it; otherwise remove it"
    fitting = [name for name in required if shape.takes(fields[name].rebuild_annotation(), value)]
    return f"write {{{fitting[0]}: {value}}}" if len(fitting) == 1 else ""


def _not_a_number(
    kind: str, value: object, path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    shown = _shown(value, document.raw(path))
    text = str(value).strip()
    if comma := decimal_comma(text):
        return comma
    if kind.startswith("float"):
        return f"{shown} is not a number", "write one without a unit, such as 2 or 14.5"
    message = f"{shown} is not a whole number"
    parent_type, _ = shape.at(path[:-1], root)
    units = shape.marks(shape.marked(parent_type, path[-1]), Unit)
    if not units:
        return message, "write digits only"
    own = units[0]
    hint = f"write the number of {own.name}"
    if own.seconds:
        for unit in DURATIONS:
            number = unit.without(text) or ""
            if unit.seconds and re.fullmatch(r"\d{1,9}(\.\d+)?", number):
                converted = round(float(number) * unit.seconds / own.seconds, 6)
                if converted.is_integer():
                    hint += f", such as {converted:.0f}"
    return message, hint


def _split(text: str) -> tuple[str, str]:
    """Split the text of one of the model's own errors into what is wrong and what to do."""
    message, _, hint = text.partition("; ")
    return message, hint


def _missing(path: YamlPath, name: str, root: type[BaseModel]) -> tuple[str, str]:
    field = shape.fields(path, root).get(name)
    hint = field.description if field and field.description else ""
    if name == "plugin" and not path:
        return "the line that makes this file an Ansible inventory is missing", (
            "add 'plugin: b2ct.cloud.site' at the top"
        )
    return "is missing", f"add it: {hint}" if hint else "add it"


def _meant_key(path: YamlPath, document: Document, root: type[BaseModel]) -> str | None:
    """Return the key that an unknown one is a slip of, or the only missing one for its value."""
    fields = shape.fields(path[:-1], root)
    section = document.data
    if near := own_word(str(path[-1]), fields) or misspelt(str(path[-1]), fields):
        return near
    for step in path[:-1]:
        section = section[step]
    fitting = [
        name
        for name, field in fields.items()
        if field.is_required()
        and name not in section
        and shape.takes(field.rebuild_annotation(), section[path[-1]])
    ]
    return fitting[0] if len(fitting) == 1 else None


def _unknown(
    path: YamlPath, value: object, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    name = str(path[-1])
    known = [key for key in shape.fields(path[:-1], root) if key != "plugin"]
    if path[-3:-2] == ("bonds",) and name in BOND_OPTIONS:
        return f"setting {name!r} does not belong here", f"write it as options: {{{name}: …}}"
    instead = _INSTEAD.get(name) or _with_name(path, value, document)
    if instead and root is Site:
        return f"unknown setting {name!r}", f"write it as {instead}"
    if meant := _meant_key(path, document, root):
        is_slip = misspelt(name, known) == meant
        hint = f"did you mean {meant!r}?" if is_slip else f"write {meant} in its place"
        return f"unknown setting {name!r}", hint
    places = [place for place in _places(path, root) if _may_hold(place, value, root)]
    if places:
        return f"setting {name!r} does not belong here", f"write it as {' or '.join(places[:3])}"
    if len(known) > _MOST_KEYS:
        return f"unknown setting {name!r}", "see docs/reference/site.md for the settings"
    return f"unknown setting {name!r}", f"choose from: {', '.join(sorted(known))}"


def _with_name(path: YamlPath, value: object, document: Document) -> str:
    """Return a node's single MAC address or IP address as the setting that takes it."""
    key = _OF_NODE.get(str(path[-1]).lower())
    if key is None or len(path) != 3 or path[0] != "nodes":
        return ""
    form = working_form(value, (*path[:-1], key), document.data, Site)
    return form and f"{key}: {form}"


def _places(path: YamlPath, root: type[BaseModel]) -> list[str]:
    """Return where a key belongs, if that is near: wrong indentation, or a forgotten section.

    Far away, a key of the same name is about something else, unless it is the only one and
    concerns the whole site.
    """
    here = [step for step in path[:-1] if isinstance(step, str)]
    paths = shape.paths_by_key(root)
    everywhere = paths.get(str(path[-1]), ())
    if not here and not everywhere:
        return list(paths.get(own_word(str(path[-1]), paths) or "", ()))
    near = []
    for place in everywhere:
        there = place.split(".")[:-1]
        in_line = all(step in (own, "<name>") for step, own in zip(there, here, strict=False))
        if in_line and len(there) <= len(here) + 1:
            near.append(place)
    general = [place for place in everywhere if place.rpartition(".")[0] in _GENERAL_SECTIONS]
    return near or (general if len(everywhere) == 1 else [])


def _may_hold(place: str, value: object, root: type[BaseModel]) -> bool:
    """Whether a value could stand at a place: a text may be meant as a section, a number not."""
    annotation, _ = shape.at(tuple(place.split(".")), root)
    kinds = shape.alternatives(annotation)
    only_mappings = all(shape.section(kind) or get_origin(kind) is dict for kind in kinds)
    return not only_mappings or not str(value).isdecimal()


def _bad_key(key: str, kind: str, context: Mapping[str, Any]) -> tuple[str, str]:
    if kind == "value_error":
        return _split(str(context["error"]))
    if kind == "enum":
        return f"{key!r} is not a valid value", _meant(key, _options(context))
    if kind == "string_pattern_mismatch":
        cases = [one for one in (key.lower(), key.upper()) if re.search(context["pattern"], one)]
        usual = repr(cases[0]) if cases else PATTERNS[context["pattern"]]
        return f"{key!r} is not a valid name here", f"write {usual}"
    return f"{key!r} is not a valid name here", ""


def _empty(path: YamlPath, raw: str | None, root: type[BaseModel]) -> tuple[str, str]:
    if raw is not None and raw.isalpha():
        return f"is empty: {raw} means no value", f'give a value; for the word, write "{raw}"'
    _, field = shape.at(path, root)
    if field is not None and not field.is_required():
        return "is empty", "give a value or remove the line"
    return "is empty", "give a value"


def _options(context: Mapping[str, Any]) -> list[str]:
    return re.findall(r"'([^']*)'", str(context.get("expected", "")))


def _meant(word: str, known: list[str]) -> str:
    if set(known) == {*ReleaseId}:
        return release_hint(word)
    if word.startswith("nfs") and "xfs" in known:
        return "a volume is on the node's own disk: list NFS mounts in the section nfs"
    if "condor" in word.lower() and "slurm" in known:
        return (
            "HTCondor starts workers through EC2: write ec2 (see docs/optional/offer-an-ec2-api.md)"
        )
    if usual := own_word(word, known):
        return f"write {usual}"
    near = misspelt(word, known)
    # sdd is as near to ssd as to hdd.
    if near and not misspelt(word, set(known) - {near}):
        return f"did you mean {near!r}?"
    return f"choose from: {', '.join(sorted(known))}" if known else ""


def _shown(value: Any, raw: str | None) -> str:  # noqa: ANN401 - raw YAML
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    text = raw if raw is not None else str(value)
    return repr(text if len(text) <= 60 else text[:57] + "...")


def _wrong_value(
    kind: str,
    value: Any,  # noqa: ANN401 - raw YAML
    context: Mapping[str, Any],
    raw: str | None,
) -> tuple[str, str]:
    shown = _shown(value, raw)
    if kind in _TEXT_TYPES:
        return _not_text(value, context, raw)
    if kind in _LIST_TYPES:
        if isinstance(value, dict):
            return "this must be a list, not a mapping", "begin each entry with '- '"
        return f"this must be a list, not {shown}", f"write [{raw or value}]"
    if kind == "dict_type" and isinstance(value, list) and value:
        name = _name_of_entry(value[0])
        return "this must not be a list: each entry has a name", (
            f"write '{name}:' without '- ', and indent what belongs to it"
        )
    if kind in _MAP_TYPES:
        return f"this must be a section of 'key: value' lines, not {shown}", "indent its settings"
    return _out_of_bounds(kind, shown, context)


def _name_of_entry(entry: Any) -> str:  # noqa: ANN401 - raw YAML
    """Return the name that the first entry of a list was probably meant to have."""
    if isinstance(entry, dict) and entry:
        return str(entry.get("name") or next(iter(entry)))
    return str(entry) if isinstance(entry, str) else "NAME"


def _out_of_bounds(kind: str, shown: str, context: Mapping[str, Any]) -> tuple[str, str]:
    if kind in _TRUTH_TYPES:
        return f"{shown} is neither true nor false", "write true or false"
    describers: dict[str, Callable[[], tuple[str, str]]] = {
        "string_pattern_mismatch": lambda: (
            f"{shown} is not valid",
            f"write {PATTERNS[context['pattern']]}",
        ),
        "ip_v4_address": lambda: (f"{shown} is not an IPv4 address", "write it like 10.20.0.11"),
        "too_short": lambda: (
            f"has {context['actual_length'] or 'no'} entries",
            f"give at least {context['min_length']}",
        ),
        "greater_than_equal": lambda: (f"{shown} is too small", f"the minimum is {context['ge']}"),
        "greater_than": lambda: (f"{shown} is too small", f"write more than {context['gt']:g}"),
        "less_than": lambda: (f"{shown} is too large", f"write less than {context['lt']:g}"),
        "too_long": lambda: ("has too many entries", f"give {context['max_length']} at most"),
        "string_too_short": lambda: ("is empty", "give a value"),
        "less_than_equal": lambda: (f"{shown} is too large", f"the maximum is {context['le']}"),
        "string_too_long": lambda: (
            f"{shown} is too long",
            f"{context['max_length']} characters at most",
        ),
    }
    describe = describers.get(kind)
    if describe is None:
        return f"{shown} is not valid here", "see docs/reference/the-site-file.md"
    return describe()


def _not_text(
    value: Any,  # noqa: ANN401 - raw YAML
    context: Mapping[str, Any],
    raw: str | None,
) -> tuple[str, str]:
    known = _options(context)
    if isinstance(value, dict | list):
        what = "one of " + ", ".join(known) if known else "one text"
        is_single = isinstance(value, list) and len(value) == 1 and isinstance(value[0], str)
        hint = f"write {value[0]} without brackets or '- '" if is_single else ""
        return f"this must be {what}, not {_shown(value, raw)}", hint
    message = f"{_shown(value, raw)} is not a valid value"
    return message, _meant(raw or str(value), known)
