"""Turn pydantic's validation errors into messages for admins, each with its line."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, get_origin

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Problem
from b2ct.load import shape
from b2ct.load.document import Document
from b2ct.load.usual_words import name_for_synonym
from b2ct.load.working_form import corrected_form
from b2ct.model import Site
from b2ct.model.marks import DURATIONS, Unit
from b2ct.model.nodes.own_steps import KICKSTART_HINT, KICKSTART_LINE
from b2ct.model.nodes.releases import ReleaseId, release_hint
from b2ct.model.types import PATTERNS, decimal_comma_problem
from b2ct.shared.network.bonding import OPTIONS as BOND_OPTIONS
from b2ct.text.suggest import misspelt

_TEXT_TYPES = frozenset({"string_type", "enum", "literal_error", "is_instance_of"})
_LIST_TYPES = frozenset({"tuple_type", "list_type"})
_MAP_TYPES = frozenset({"model_type", "dict_type", "model_attributes_type", "dataclass_type"})
_NUMBER_TYPES = frozenset(
    {"int_type", "int_parsing", "int_from_float", "int_parsing_size", "float_type", "float_parsing"}
)
_BOOL_TYPES = frozenset({"bool_type", "bool_parsing"})
_BOOLEAN_SPELLINGS = ("true", "yes", "on", "false", "no", "off")
#: For pydantic's error types: the message about the value, and the hint with the violated limit.
_CONSTRAINT_TEXTS = {
    "ip_v4_address": ("{} is not an IPv4 address", "write it like 10.20.0.11"),
    "greater_than_equal": ("{} is too small", "the minimum is {ge}"),
    "greater_than": ("{} is too small", "write more than {gt:g}"),
    "less_than_equal": ("{} is too large", "the maximum is {le}"),
    "less_than": ("{} is too large", "write less than {lt:g}"),
    "too_long": ("has too many entries", "give {max_length} at most"),
    "string_too_short": ("is empty", "give a value"),
    "string_too_long": ("{} is too long", "{max_length} characters at most"),
}
_MAX_LISTED_KEYS = 30
_GENERAL_SECTIONS = ("site", "install", "opennebula", "node_defaults")
_hardware_or_node_path = "hardware.<name>.{0} or nodes.<name>.{0}".format
#: Keys that people know from kickstarts, other tools or the kernel, and b2ct's setting for each.
_SETTING_BY_FOREIGN_KEY = {
    name: key
    for names, key in (
        ("kernel_arguments kernel_args kernel_params kernel_parameters append cmdline",
         _hardware_or_node_path("kernel_arguments")),
        ("passthrough pci pci_devices pci_passthrough gpu gpus vfio",
         _hardware_or_node_path("passthrough")),
        ("post post_install postinstall post_script late_command",
         "install.script; for steps after the installation, as site.playbooks"),
        ("kickstart ks", "an option: b2ct iso build --kickstart FILE"),
    )
    for name in names.split()
}  # fmt: skip
#: What people write for a node's only MAC address or IP address, and the setting for it.
_NODE_SETTING_BY_GUESS = {
    **dict.fromkeys(("mac", "mac_address", "hwaddr"), "macs"),
    **dict.fromkeys(("ip", "ipv4", "ip_address", "address", "ansible_host"), "addresses"),
}


def data_path(location: Sequence[str | int], data: Any) -> YamlPath:  # noqa: ANN401 - raw YAML
    """Return the steps of a pydantic error location that exist in the file's data.

    Where a value may have several types, pydantic inserts the type names among the keys.
    """
    path: list[str | int] = []
    current = data
    for step in location:
        is_key = isinstance(current, dict) and step in current
        is_index = isinstance(current, list) and step in range(len(current))
        if is_key or is_index:
            current = current[step]
            path.append(step)
    return tuple(path)


def explain(
    errors: Sequence[Mapping[str, Any]], document: Document, root: type[BaseModel] = Site
) -> list[Problem]:
    """Turn pydantic's errors into problems, at most one for each path in the file.

    A required key is not reported as missing if an unknown key is probably its misspelling. Paths
    at which the YAML parser found a problem (``document.reported``) are skipped.
    """
    problems: dict[YamlPath, Problem] = {}
    intended_paths = set()
    for error in errors:
        if error["type"] == "extra_forbidden":
            intended_key = _intended_key(data_path(error["loc"], document.data), document, root)
            intended_paths.add((*error["loc"][:-1], intended_key))
    for error in errors:
        if error["type"] == "missing" and error["loc"] in intended_paths:
            continue  # reported at the misspelt key
        if error["type"] == "too_short" and len(error["input"]) >= error["ctx"]["min_length"]:
            continue  # the entries are wrong, and each is reported
        location = error["loc"]
        path = data_path(location, document.data)
        if path in document.reported:
            continue
        message, hint, path = _explain_error(error, path, document, root)
        if isinstance(error["input"], str) and KICKSTART_LINE.search(error["input"]):
            message, hint = "a kickstart's section does not belong in site.yml", KICKSTART_HINT
        text = message if path == ("plugin",) else f"{dotted(path)}: {message}"
        problems.setdefault(path, Problem(document.file, document.line(path), text, hint))
    return list(problems.values())


def _explain_error(
    error: Mapping[str, Any], path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str, YamlPath]:
    """Return the message, the hint and the path to report for one pydantic error."""
    error_type: str = error["type"]
    context = error.get("ctx", {})
    if error_type == "missing":
        name = str(error["loc"][-1])
        return *_explain_missing_key(path, name, root), (*path, name)
    if error_type == "extra_forbidden":
        return *_explain_unknown_key(path, error["input"], document, root), path
    if error["loc"] and error["loc"][-1] == "[key]":
        return *_explain_bad_key(str(error["input"]), error_type, context), path
    if error_type == "value_error":
        return *_split_message_hint(str(context["error"])), path
    if error["input"] is None and path != ("plugin",):
        return *_explain_empty_value(path, document.raw(path), root), path
    return *_explain_bad_value(error, path, document, root), path


def _explain_bad_value(
    error: Mapping[str, Any], path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    """Return (message, hint) for a pydantic error about a value that is not empty."""
    error_type = error["type"]
    value = error["input"]
    if path == ("plugin",):
        return (
            "plugin: this is the name of another inventory plugin",
            "write 'plugin: b2ct.cloud.site'",
        )
    if path == ("format",):
        return "this is not a format of this file", "write 'format: 1', or remove the line"
    if error_type in _NUMBER_TYPES:
        return _explain_not_a_number(error_type, value, path, document, root)
    message, hint = _explain_wrong_value(
        error_type, value, error.get("ctx", {}), document.raw(path)
    )
    if error_type in _MAP_TYPES | _LIST_TYPES:
        return message, _shape_hint(value, path, document, root) or hint
    if value == "swap" and path[-3:-2] == ("volumes",):
        return message, "for swap space, write purpose: swap in its place"
    return message, hint


def _shape_hint(value: object, path: YamlPath, document: Document, root: type[BaseModel]) -> str:
    """Return a hint on how to rewrite a value that should be a section or a list.

    The most specific hint wins: the value itself in corrected form, advice for ``nics`` and
    ``attach``, and then the section's settings. Return "" if there is none.
    """
    fields = shape.fields(path, root)
    is_boolean = str(value).lower() in _BOOLEAN_SPELLINGS
    if not is_boolean and (form := corrected_form(value, path, document.data, root)):
        return f"write {form}"
    if path[-1:] == ("nics",) and isinstance(value, dict):
        return f"write [{', '.join(value)}]; a node's MAC addresses go under macs:"
    if path[-2:-1] == ("attach",) and isinstance(value, list):
        return "write {device: NIC}; for several NICs, list them under bonds: and name the bond"
    return _scalar_as_section_hint(value, fields) or _section_start_hint(fields)


def _section_start_hint(fields: Mapping[str, FieldInfo]) -> str:
    """Return a hint that lists a section's required settings, or else its first five."""
    required = [name for name, field in fields.items() if field.is_required()]
    if required:
        entries = ", ".join(f"{name}: …" for name in required)
        return f"write it as {{{entries}}}"
    if fields:
        return f"indent its settings, such as {', '.join(list(fields)[:5])}"
    return ""


def _scalar_as_section_hint(value: object, fields: Mapping[str, FieldInfo]) -> str:
    """Return a hint for a scalar that was written in place of a section with ``fields``.

    A boolean is taken as an attempt to switch the section on or off. Another value is suggested for
    the only required setting that accepts it. Return "" if neither applies.
    """
    required = [name for name, field in fields.items() if field.is_required()]
    if isinstance(value, dict | list) or not fields:
        return ""
    if str(value).lower() in _BOOLEAN_SPELLINGS:
        if "enabled" in fields:
            return f"write {{enabled: {str(value).lower()}}}"
        if required:
            return f"to enable it, write {', '.join(required)} below it; otherwise remove it"
    candidates = [
        name for name in required if shape.accepts(fields[name].rebuild_annotation(), value)
    ]
    return f"write {{{candidates[0]}: {value}}}" if len(candidates) == 1 else ""


def _explain_not_a_number(
    error_type: str, value: object, path: YamlPath, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    """Return (message, hint) for a value that should be a number.

    If the setting is annotated with a ``Unit``, the hint names it. A duration written in another
    unit is converted, so that two hours give "write the number of minutes, such as 120".
    """
    value_text = _describe_value(value, document.raw(path))
    text = str(value).strip()
    if comma_problem := decimal_comma_problem(text):
        return comma_problem
    if error_type.startswith("float"):
        return f"{value_text} is not a number", "write one without a unit, such as 2 or 14.5"
    message = f"{value_text} is not a whole number"
    parent_type, _ = shape.type_at(path[:-1], root)
    units = shape.marks(shape.annotated_child_type(parent_type, path[-1]), Unit)
    if not units:
        return message, "write digits only"
    expected_unit = units[0]
    hint = f"write the number of {expected_unit.name}"
    if expected_unit.seconds:
        for unit in DURATIONS:
            amount = unit.without(text) or ""
            if unit.seconds and re.fullmatch(r"\d{1,9}(\.\d+)?", amount):
                converted = round(float(amount) * unit.seconds / expected_unit.seconds, 6)
                if converted.is_integer():
                    hint += f", such as {converted:.0f}"
    return message, hint


def _split_message_hint(text: str) -> tuple[str, str]:
    """Split the text of a model's own error, "message; hint", into these two parts."""
    message, _, hint = text.partition("; ")
    return message, hint


def _explain_missing_key(path: YamlPath, name: str, root: type[BaseModel]) -> tuple[str, str]:
    """Return (message, hint) for a required setting that is missing."""
    field = shape.fields(path, root).get(name)
    hint = field.description if field and field.description else ""
    if name == "plugin" and not path:
        return "the line that makes this file an Ansible inventory is missing", (
            "add 'plugin: b2ct.cloud.site' at the top"
        )
    return "is missing", f"add it: {hint}" if hint else "add it"


def _intended_key(path: YamlPath, document: Document, root: type[BaseModel]) -> str | None:
    """Return the key that an unknown key was probably meant to be, or None.

    That is a synonym or close spelling, or else the only missing required key that accepts the
    value.
    """
    fields = shape.fields(path[:-1], root)
    section = document.data
    if similar_key := name_for_synonym(str(path[-1]), fields) or misspelt(str(path[-1]), fields):
        return similar_key
    for step in path[:-1]:
        section = section[step]
    candidates = [
        name
        for name, field in fields.items()
        if field.is_required()
        and name not in section
        and shape.accepts(field.rebuild_annotation(), section[path[-1]])
    ]
    return candidates[0] if len(candidates) == 1 else None


def _explain_unknown_key(
    path: YamlPath, value: object, document: Document, root: type[BaseModel]
) -> tuple[str, str]:
    """Return (message, hint) for an unknown setting, suggesting its right name or place."""
    name = str(path[-1])
    valid_keys = [key for key in shape.fields(path[:-1], root) if key != "plugin"]
    if path[-3:-2] == ("bonds",) and name in BOND_OPTIONS:
        return f"setting {name!r} does not belong here", f"write it as options: {{{name}: …}}"
    replacement = _SETTING_BY_FOREIGN_KEY.get(name) or _node_address_form(path, value, document)
    if replacement and root is Site:
        return f"unknown setting {name!r}", f"write it as {replacement}"
    if intended := _intended_key(path, document, root):
        is_typo = misspelt(name, valid_keys) == intended
        hint = f"did you mean {intended!r}?" if is_typo else f"write {intended} in its place"
        return f"unknown setting {name!r}", hint
    likely_paths = [
        likely_path
        for likely_path in _likely_paths(path, root)
        if _could_hold_value(likely_path, value, root)
    ]
    if likely_paths:
        return (
            f"setting {name!r} does not belong here",
            f"write it as {' or '.join(likely_paths[:3])}",
        )
    if len(valid_keys) > _MAX_LISTED_KEYS:
        return f"unknown setting {name!r}", "see docs/reference/site.md for the settings"
    return f"unknown setting {name!r}", f"choose from: {', '.join(sorted(valid_keys))}"


def _node_address_form(path: YamlPath, value: object, document: Document) -> str:
    """Return the correct YAML for a node's ``mac:``, ``ip:`` or similar unknown key.

    Users guess those keys for the settings ``macs`` and ``addresses``. Return "" unless ``path`` is
    such a key directly below a node, and the value can be converted.
    """
    key = _NODE_SETTING_BY_GUESS.get(str(path[-1]).lower())
    if key is None or len(path) != 3 or path[0] != "nodes":
        return ""
    form = corrected_form(value, (*path[:-1], key), document.data, Site)
    return form and f"{key}: {form}"


def _likely_paths(path: YamlPath, root: type[BaseModel]) -> list[str]:
    """Return the dotted paths at which a misplaced key probably belongs.

    Nearby paths count, as after wrong indentation or a forgotten section. A distant key of the same
    name means something else, unless it is the only one and concerns the whole site.
    """
    parent_keys = [step for step in path[:-1] if isinstance(step, str)]
    paths = shape.paths_by_key(root)
    same_name_paths = paths.get(str(path[-1]), ())
    if not parent_keys and not same_name_paths:
        return list(paths.get(name_for_synonym(str(path[-1]), paths) or "", ()))
    nearby = []
    for candidate in same_name_paths:
        candidate_parents = candidate.split(".")[:-1]
        is_same_branch = all(
            step in (parent_key, "<name>")
            for step, parent_key in zip(candidate_parents, parent_keys, strict=False)
        )
        if is_same_branch and len(candidate_parents) <= len(parent_keys) + 1:
            nearby.append(candidate)
    site_wide = [
        candidate
        for candidate in same_name_paths
        if candidate.rpartition(".")[0] in _GENERAL_SECTIONS
    ]
    return nearby or (site_wide if len(same_name_paths) == 1 else [])


def _could_hold_value(dotted_path: str, value: object, root: type[BaseModel]) -> bool:
    """Return whether a misplaced setting's value could be meant for ``dotted_path``.

    Only a number at a path that needs a section is ruled out. A text may be meant as a section.
    """
    annotation, _ = shape.type_at(tuple(dotted_path.split(".")), root)
    accepted_types = shape.alternatives(annotation)
    only_mappings = all(
        shape.section_model(accepted_type) or get_origin(accepted_type) is dict
        for accepted_type in accepted_types
    )
    return not only_mappings or not str(value).isdecimal()


def _explain_bad_key(key: str, error_type: str, context: Mapping[str, Any]) -> tuple[str, str]:
    """Return (message, hint) for a mapping key that is not a valid name or choice."""
    if error_type == "value_error":
        return _split_message_hint(str(context["error"]))
    if error_type == "enum":
        return f"{key!r} is not a valid value", _choice_hint(key, _allowed_values(context))
    if error_type == "string_pattern_mismatch":
        valid_variants = [
            variant
            for variant in (key.lower(), key.upper())
            if re.search(context["pattern"], variant)
        ]
        suggestion = repr(valid_variants[0]) if valid_variants else PATTERNS[context["pattern"]]
        return f"{key!r} is not a valid name here", f"write {suggestion}"
    return f"{key!r} is not a valid name here", ""


def _explain_empty_value(path: YamlPath, raw: str | None, root: type[BaseModel]) -> tuple[str, str]:
    """Return (message, hint) for a setting whose value is null or absent.

    ``raw`` is the value as written. If it is a word such as ``null``, the user may have meant that
    text.
    """
    if raw is not None and raw.isalpha():
        return f"is empty: {raw} means no value", f'give a value; for the word, write "{raw}"'
    _, field = shape.type_at(path, root)
    if field is not None and not field.is_required():
        return "is empty", "give a value or remove the line"
    return "is empty", "give a value"


def _allowed_values(context: Mapping[str, Any]) -> list[str]:
    """Return the allowed values that a pydantic error's context lists as ``expected``."""
    return re.findall(r"'([^']*)'", str(context.get("expected", "")))


def _choice_hint(value: str, allowed: list[str]) -> str:
    """Return a hint on which of the allowed values to write instead of an invalid one."""
    if set(allowed) == {*ReleaseId}:
        return release_hint(value)
    if value.startswith("nfs") and "xfs" in allowed:
        return "a volume is on the node's own disk: list NFS mounts in the section nfs"
    if "condor" in value.lower() and "slurm" in allowed:
        return (
            "HTCondor starts workers through EC2: write ec2 (see docs/optional/offer-an-ec2-api.md)"
        )
    if synonym := name_for_synonym(value, allowed):
        return f"write {synonym}"
    closest = misspelt(value, allowed)
    # Suggest only an unambiguous match: sdd is as close to ssd as to hdd.
    if closest and not misspelt(value, set(allowed) - {closest}):
        return f"did you mean {closest!r}?"
    return f"choose from: {', '.join(sorted(allowed))}" if allowed else ""


def _describe_value(value: Any, raw: str | None) -> str:  # noqa: ANN401 - raw YAML
    """Return a value as a message shows it: quoted and shortened, or just its type."""
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    text = raw if raw is not None else str(value)
    return repr(text if len(text) <= 60 else text[:57] + "...")


def _explain_wrong_value(
    error_type: str,
    value: Any,  # noqa: ANN401 - raw YAML
    context: Mapping[str, Any],
    raw: str | None,
) -> tuple[str, str]:
    """Return (message, hint) for a value of the wrong type or outside its constraints."""
    value_text = _describe_value(value, raw)
    if error_type in _TEXT_TYPES:
        return _explain_not_text(value, context, raw)
    if error_type in _LIST_TYPES:
        if isinstance(value, dict):
            return "this must be a list, not a mapping", "begin each entry with '- '"
        return f"this must be a list, not {value_text}", f"write [{raw or value}]"
    if error_type == "dict_type" and isinstance(value, list) and value:
        name = _name_of_entry(value[0])
        return "this must not be a list: each entry has a name", (
            f"write '{name}:' without '- ', and indent what belongs to it"
        )
    if error_type in _MAP_TYPES:
        return (
            f"this must be a section of 'key: value' lines, not {value_text}",
            "indent its settings",
        )
    return _explain_constraint(error_type, value_text, context)


def _name_of_entry(entry: Any) -> str:  # noqa: ANN401 - raw YAML
    """Return the name that the first entry of a list was probably meant to have."""
    if isinstance(entry, dict) and entry:
        return str(entry.get("name") or next(iter(entry)))
    return str(entry) if isinstance(entry, str) else "NAME"


def _explain_constraint(
    error_type: str, value_text: str, context: Mapping[str, Any]
) -> tuple[str, str]:
    """Return (message, hint) for a non-boolean, or a violated range, length or pattern."""
    if error_type in _BOOL_TYPES:
        return f"{value_text} is neither true nor false", "write true or false"
    if error_type == "string_pattern_mismatch":
        return f"{value_text} is not valid", f"write {PATTERNS[context['pattern']]}"
    if error_type == "too_short":
        count = context["actual_length"] or "no"
        return f"has {count} entries", f"give at least {context['min_length']}"
    if error_type not in _CONSTRAINT_TEXTS:
        return f"{value_text} is not valid here", "see docs/reference/the-site-file.md"
    message, hint = _CONSTRAINT_TEXTS[error_type]
    return message.format(value_text), hint.format_map(context)


def _explain_not_text(
    value: Any,  # noqa: ANN401 - raw YAML
    context: Mapping[str, Any],
    raw: str | None,
) -> tuple[str, str]:
    """Return (message, hint) for a value that should be a string or one of some choices."""
    allowed = _allowed_values(context)
    if isinstance(value, dict | list):
        expected = "one of " + ", ".join(allowed) if allowed else "one text"
        is_single = isinstance(value, list) and len(value) == 1 and isinstance(value[0], str)
        hint = f"write {value[0]} without brackets or '- '" if is_single else ""
        return f"this must be {expected}, not {_describe_value(value, raw)}", hint
    message = f"{_describe_value(value, raw)} is not a valid value"
    return message, _choice_hint(raw or str(value), allowed)
