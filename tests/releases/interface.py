"""List the public interface of this checkout, one fact a line.

``python -m tests.releases.interface`` prints it, for interface.txt at a release.
"""

from __future__ import annotations

import contextlib
import dataclasses
import importlib
import io
import json
import re
import runpy
import shutil
import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
import yaml
from click.testing import CliRunner

import b2ct
from b2ct.cli import main
from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.model.types import parse_size

HERE = Path(__file__).parent
ROOT = Path(b2ct.__file__).parents[1]
RELEASES = sorted(path.parent for path in HERE.glob("*/stored.tar.xz"))
#: The input of the commands that are run, and the site whose groups are listed.
SITE = HERE / "0.6.0/sites/ha2"


def stored(file: Path) -> set[str]:
    return {line for line in file.read_text().splitlines() if line and not line.startswith("#")}


def read(file: Path) -> Any:
    return yaml.load(file.read_text().replace("!unsafe ", ""), yaml.CSafeLoader)


def shown(value: Any) -> str:
    return json.dumps(value, default=str, sort_keys=True)


def commands(command: click.Command = main, path: str = "b2ct") -> Iterator[str]:
    yield f"command {path}"
    context = click.Context(command)
    arguments = [one for one in command.params if isinstance(one, click.Argument)]
    for one in command.params:
        names = [*one.opts, *one.secondary_opts]
        if one in arguments:
            names = [f"#{arguments.index(one) + 1}"]
        default = one.to_info_dict()["default"]
        for name in names:
            line = f"option {path} {name}{'' if getattr(one, 'is_flag', False) else ' VALUE'}"
            yield line
            if not one.required:
                yield f"{line} is optional"
            if default and isinstance(default, str | int | float):
                yield f"{line} = {default}"
            yield from (f"{line} takes {word}" for word in getattr(one.type, "choices", ()))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), f"{path} {name}")


def site_keys(node: Any, whole: dict, at: str = "site.yml ") -> Iterator[str]:
    if not isinstance(node, dict):
        return
    if "$ref" in node:
        yield from site_keys(whole["$defs"][node["$ref"].rpartition("/")[2]], whole, at)
    for part in (*node.get("anyOf", ()), *node.get("oneOf", ())):
        yield from site_keys(part, whole, at)
    yield from (f"{at} takes {choice}" for choice in node.get("enum", ()))
    default = node.get("default")
    if isinstance(default, str) and default.endswith("iB"):
        default = parse_size(default)
    if isinstance(default, str | int | float):
        yield f"{at} = {shown(default)}"
    for key, part in node.get("properties", {}).items():
        yield f"{at}.{key}"
        if key not in node.get("required", ()):
            yield f"{at}.{key} is optional"
        yield from site_keys(part, whole, f"{at}.{key}")
    for part in (node.get("additionalProperties"), *node.get("patternProperties", {}).values()):
        yield from site_keys(part, whole, f"{at}.*")
    yield from site_keys(node.get("items"), whole, f"{at}[]")


def options(at: str, declared: dict | None) -> Iterator[str]:
    for key, about in (declared or {}).items():
        for name in (key, *about.get("aliases", ())):
            yield f"{at}{name}"
            inner = about.get("options") or about.get("suboptions") or about.get("contains")
            yield from options(f"{at}{name}.", inner)


def collection() -> Iterator[str]:
    for playbook in ROOT.glob("playbooks/*.yml"):
        yield f"playbook {playbook.stem}"
        for tags in re.findall(r"(?m)^ *tags: \[(.*)\]", playbook.read_text()):
            yield from (f"tag {tag} in {playbook.stem}" for tag in tags.split(", "))
    for role in ROOT.glob("roles/*/"):
        yield f"role {role.name}"
        declared = read(role / "meta/argument_specs.yml")["argument_specs"]["main"].get("options")
        defaults = role / "defaults/main.yml"
        yield from options("variable ", declared)
        if defaults.exists():
            for key, value in (read(defaults) or {}).items():
                yield f"variable {key} = {shown(value)}"
    for file in ROOT.glob("plugins/*/*.py"):
        if file.parent.name in ("modules", "inventory", "callback", "lookup"):
            yield f"plugin {file.parent.name}/{file.stem}"
        for name, text in re.findall(
            r'(?ms)^(DOCUMENTATION|RETURN) = r?"""(.*?)"""', file.read_text()
        ):
            with contextlib.suppress(yaml.YAMLError):
                found = yaml.safe_load(text) or {}
                if name == "RETURN":
                    yield from options(f"module {file.stem} returns ", found)
                else:
                    yield from options(f"module {file.stem} takes ", documented(found))
        if file.parent.name == "filter":
            named = re.findall(r'"(\w+)": \w', file.read_text().partition("def filters")[2])
            yield from (f"plugin filter/{name}" for name in named)
    yield from (f"group {group.name}" for group in inventory(load_site(SITE)).groups)


def documented(plugin: dict[str, Any]) -> dict[str, Any]:
    """Return the options of a plugin, with those of the collection's fragments that it uses."""
    shared: dict[str, Any] = {}
    for name in plugin.get("extends_documentation_fragment", ()):
        if match := re.fullmatch(r"b2ct\.cloud\.(\w+)(?:\.(\w+))?", name):
            fragment = runpy.run_path(str(ROOT / f"plugins/doc_fragments/{match[1]}.py"))
            text = getattr(fragment["ModuleDocFragment"], (match[2] or "documentation").upper())
            shared |= yaml.safe_load(text).get("options") or {}
    return shared | (plugin.get("options") or {})


def keys(at: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key, part in value.items():
            yield f"{at}.{key}"
            if key not in ("tools", "programs"):  # what they list depends on the machine
                yield from keys(f"{at}.{key}", part)
    elif isinstance(value, list | tuple):
        for part in value:
            yield from keys(f"{at}[]", part)


def runs() -> Iterator[str]:
    """Run the commands that need no node."""
    with tempfile.TemporaryDirectory() as work:
        el_site = shutil.copy(HERE / "0.6.0/sites/new/site.yml", work)  # without its vault
        for name, words in {
            "check": (SITE, "--json"),
            "check (no site)": (f"{work}/none", "--json"),
            "show": (SITE, "--format", "json"),
            "kickstart": (SITE, "control1", "-o", f"{work}/ks", "--json"),
            "base list": ("--json",),
            "oemdrv": (el_site, "control1", "-o", f"{work}/key.img", "--json"),
            "oemdrv (ISO)": (el_site, "control1", "-o", f"{work}/cd.iso", "--json"),
            "usb inspect": (f"{work}/key.img", "--json"),
            "iso inspect": (f"{work}/cd.iso", "--json"),
        }.items():
            argv = [*name.partition(" (")[0].split(), *map(str, words)]
            done = CliRunner().invoke(
                main, argv, env={"B2CT_BASE_DIR": work, "XDG_CACHE_HOME": work}
            )
            yield f"exit {name}: {done.exit_code}"
            if done.stdout:
                yield from keys(f"json {name} ", json.loads(done.stdout))
        schema = json.loads(CliRunner().invoke(main, ["schema"]).stdout)
        yield from site_keys(schema, schema)


def reports() -> Iterator[str]:
    """Write the reports of the commands that need nodes, from examples."""
    from b2ct.clusters import drill, fencing, pair, pair_nodes, san, sbd
    from b2ct.deploy import events, plan, plan_text, results, view
    from b2ct.lab import status as lab
    from b2ct.verify import formats, model

    stream = io.StringIO()
    lines = view.Json(stream)
    lines.stage("x")
    lines.event(events.Result("x", events.Task("x"), events.Status.OK, 1))
    lines.ended(results.StageEnd("x", 1, (results.Failure(*"xxxx"),)))
    volume = pair_nodes.Volume(*"xxxx", mounted=True)
    node = pair.NodeStatus("x", links={"x": ""}, volumes={"x": volume}, units={"x": ""})
    member = sbd.SbdStatus("x", disks=(sbd.SbdDisk("x", 1, 1, {"x": ""}),))
    group = san.VolumeGroup(**{one.name: 1 for one in dataclasses.fields(san.VolumeGroup)})
    sharing = san.MemberStatus("x", paths={"x": 1}, group=group)
    device = fencing.DeviceStatus("x", "x", "x", 1, "x", "")
    changes = (plan.Change(*"xxxxx", plan.Risk.NONE),)
    planned = plan.Plan(("x",), changes, (plan.Unknown(*"xxxx"), plan.Unknown("", *"xxx")))
    checks = tuple(
        model.Check("x", area, name, "x", model.Outcome.PASSED, 0, 0)
        for area, name in check_names()
    )
    host = model.HostResult("x", (), "x", checks)
    verified = json.loads(formats.json_text(model.Report("x", datetime.now(UTC), 1, "x", (host,))))
    guest = lab.NodeStatus("x", "on", 1, 1, 1, 1, HERE)
    for name, report in {
        "deploy": [{one["event"]: one} for one in map(json.loads, stream.getvalue().splitlines())],
        "plan": json.loads(plan_text.json_text(planned)),
        "verify": verified,
        "ha status": pair.PairStatus("x", "x", "x", (node, node)).as_json(),
        "ha drill": drill.DrillReport("x", "x", "x", 1, (), (), 1, {"x": 1}).as_json(),
        "san status": san.SanStatus("x", (sharing,), ()).as_json(),
        "fence status": fencing.FenceStatus("x", True, (device,), (member,)).as_json(),
        "lab status": dataclasses.asdict(lab.LabStatus("x", True, "x", HERE, HERE, 1, (guest,))),
    }.items():
        yield from keys(f"json {name} ", report)
    for check in verified["hosts"][0]["checks"]:
        yield f"check {check['area']} {check['name'].partition('[')[0]}"


def check_names() -> Iterator[tuple[str, str]]:
    """Iterate over area and name of the checks, with the cases of those that have a table."""
    for file in ROOT.glob("b2ct/verify/checks/test_*.py"):
        pattern = r'(?m)^(?:@pytest.mark.parametrize\("name", (\w+)\.CHECKS\)\n)?def (test_\w+)'
        for table, name in re.findall(pattern, file.read_text()):
            cases = importlib.import_module(f"b2ct.clusters.{table}").CHECKS if table else ()
            for full in [f"{name}[{case}]" for case in cases] or [name]:
                yield file.stem.removeprefix("test_"), full


def interface() -> set[str]:
    return {*commands(), *collection(), *runs(), *reports()}


if __name__ == "__main__":
    print("\n".join(sorted(interface())))
