"""All commands use one word for one thing, and name only options that they have."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from b2ct.cli import GROUPS, main
from b2ct.commands._duration import Duration
from b2ct.commands._site import host_pattern
from b2ct.compat.old_names import Kind, OldName, old_names
from b2ct.errors import B2ctError
from b2ct.load import load_site
from tests.support.project.command_line import COMMANDS, VISIBLE_PARAMETERS

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = str(ROOT / "inventories/example")
OPTION = r"(?<![\w-])--[a-z][a-z0-9-]*"


@cache
def options_of(name: str) -> set[str]:
    """Return the options that the help of a command shows, or that of those in a group."""
    own = (one for other, one in VISIBLE_PARAMETERS if f"{other} ".startswith(f"{name} "))
    return {"--help"}.union(*(one.opts + one.secondary_opts for one in own))


def parsed(name: str, *words: str) -> dict[str, object]:
    with click.Context(main) as root:
        return COMMANDS[name].make_context(name, list(words), root).params


def b2ct(*words: str) -> str:
    return CliRunner().invoke(main, words, terminal_width=78).output


def test_the_help_has_the_groups() -> None:
    parts = b2ct("--help").split("\n\n")[-len(GROUPS) :]
    shown = {one.split(":")[0].lower(): tuple(re.findall(r"(?m)^  (\S+)", one)) for one in parts}
    assert shown == GROUPS


def test_no_description_is_cut_off() -> None:
    for name, command in COMMANDS.items():
        sentence = re.split(r"(?<=\.) ", " ".join(command.help.split()))[0]
        listed = help_of(name.rpartition(" ")[0])
        assert sentence.replace(" ", "") in "".join(listed.split()), name


@cache
def help_of(name: str) -> str:
    return b2ct(*name.split(), "--help")


#: Other words for the same things, and the commands in which one means something else.
OTHER_WORDS = {
    r"--(limit|nodes?|hosts?)": {"discover"},
    r"--(lost|without|dead|down|off|.*-are-off)": {"evacuate"},
    r"--(yes|confirm|replace|reinstall|overwrite|really)": {"new", "discover"},
    r"--(check|pretend|simulate|no-act)": set(),
    r"--(list|wait|.*-(seconds|minutes))": set(),
}


@pytest.mark.parametrize("words", OTHER_WORDS)
def test_one_word_for_one_thing(words: str) -> None:
    users = {
        name for name, one in VISIBLE_PARAMETERS if any(re.fullmatch(words, it) for it in one.opts)
    }
    assert users == OTHER_WORDS[words]


def test_nodes_are_arguments_and_a_list_is_called_list() -> None:
    options = {
        one.opts[-1]
        for _, one in VISIBLE_PARAMETERS
        if one.metavar == "NODE" and "-" in one.opts[-1]
    }
    assert options == {"--is-off", "--to", "--like"}
    lists = {name for name, one in COMMANDS.items() if re.match(r"List [^.]*\.", one.help)}
    assert {name for name in lists if not name.endswith(" list")} == {"idle", "user", "database"}


def test_shared_options_are_declared_once() -> None:
    declared = Counter(
        word
        for file in (ROOT / "b2ct/commands").glob("*.py")
        # These ask questions of their own, and read --json in their own ways.
        if file.stem not in {"new", "discover", "schema", "verify"}
        for word in set(
            re.findall(r'click\.(?:option|argument)\([^)]*?"(--[\w-]+|nodes?)"', file.read_text())
        )
    )
    shared = (
        "--dry-run",
        "--consent",
        "--is-off",
        "--json",
        "--verbose",
        "--stage",
        "nodes",
        "node",
    )
    assert {word: declared[word] for word in shared} == dict.fromkeys(shared, 1)


def test_each_time_takes_a_unit() -> None:
    is_time = r"How long|Give up if|SECONDS|MINUTES|--timeout"
    times = {
        (name, one.opts[0]): one
        for name, one in VISIBLE_PARAMETERS
        if re.search(is_time, f"{one.opts} {one.metavar} {getattr(one, 'help', '')}")
    }
    assert [key for key, one in times.items() if not isinstance(one.type, Duration)] == []
    in_seconds = {name for (name, _), one in times.items() if one.type("30") == 30}
    assert in_seconds == {"vm try", "vm import", "vm export", "workers check"}
    given = parsed("shutdown", EXAMPLE, "--grace", "10m")
    assert (given["grace_s"], given["limit_s"]) == (600, 30 * 60)


def test_how_a_time_is_written() -> None:
    minutes = Duration("minutes", (10, 90000))
    good = {"90s": 90, "10 min": 600, "2H": 7200, "1h30m": 5400, "1.5 hours": 5400, "1d": 86400}
    assert {text: minutes(text) for text in good} == good
    assert [minutes(text) for text in ("2", "0.5", "1e1")] == [120, 30, 600]
    for text in ("", "0", "-5", "0m", "nan", "m", "1:30", "1h30", "10ms", "2 months", "9s", "2d"):
        with pytest.raises(click.BadParameter, match="is not"):
            minutes(text)


#: What a command needs after SITE, if anything.
NEEDS = {
    "rotate": ["host-keys"],
    "node remove": ["node1"],
    "install": ["node1"],
    "evacuate": ["a"],
    "usb write": ["stick"],
    "vm export": ["1", "-o", "a.ova"],
}


@pytest.mark.parametrize(
    "row", [row for row in old_names(Kind.OPTION) if row.new], ids=lambda row: row.within + row.old
)
def test_an_old_spelling_works_but_is_not_offered(row: OldName) -> None:
    line = [row.within, EXAMPLE, *NEEDS.get(row.within, ())]
    (option,) = (one for one in COMMANDS[row.within].params if row.old in one.opts)
    values = [[]] if option.is_flag else [["77"], ["88"]][: 1 + option.multiple]
    old, new = (
        parsed(*line, *(word for value in values for word in (name, *value) if word != "NODE"))
        for name in (row.old, row.new)
    )
    assert old == new != parsed(*line)
    assert row.old not in re.findall(OPTION, help_of(row.within))


def test_nodes_in_the_old_and_the_new_way_are_not_mixed() -> None:
    assert parsed("deploy", EXAMPLE, "--limit", "a", "--limit", "b")["nodes"] == ("b",)
    assert parsed("deploy", EXAMPLE, "--limit", "")["nodes"] == ()
    assert parsed("rotate", EXAMPLE, "host-keys", "--node", "")["nodes"] == ("",)
    with pytest.raises(click.UsageError, match="either NODE or --limit"):
        parsed("deploy", EXAMPLE, "a", "--limit", "b")


def test_no_mistyped_node_is_passed_over() -> None:
    site = load_site(Path(EXAMPLE))
    assert host_pattern(site, ()) is None
    assert host_pattern(site, ["all:!node2"]) == "all:!node2"
    words = ["cache1", "control", "hypervisor[0:1]:!node2"]
    assert host_pattern(site, words) == "cache1,control,hypervisor[0:1],!node2"
    for wrong in (["node1", "nod2"], [""]):
        with pytest.raises(B2ctError, match="unknown node or group"):
            host_pattern(site, wrong)


def test_a_stage_without_its_option_gets_a_note(capsys: pytest.CaptureFixture) -> None:
    site = load_site(Path(EXAMPLE))
    assert (host_pattern(site, ["cache"]), capsys.readouterr().err) == ("cache", "")
    assert host_pattern(site, ["cache"], ["network"]) == "cache"
    assert "write --stage cache" in capsys.readouterr().err


def test_a_site_may_be_called_list(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def meant(*words: str) -> tuple[str, str]:
        with click.Context(main) as root:
            context = COMMANDS["backup"].make_context("backup", list(words), root)
        return context.info_name, context.params["site"].name

    monkeypatch.chdir(tmp_path)
    assert "backup list [OPTIONS] SITE" in b2ct("backup", "list")
    (tmp_path / "inventories/list").mkdir(parents=True)
    assert meant("list") == meant("list", "-u", "ada", "--init") == ("backup", "list")
    assert meant("list", "--json", "list") == ("backup list", "list")
    assert meant("torino", "--prune") == ("backup", "torino")


def test_json_of_verify_leaves_the_site_alone() -> None:
    def taken(*words: str) -> tuple[str, ...]:
        given = parsed("verify", *words)
        return str(given["site"]), str(given["json_file"]), *given["nodes"]

    assert taken("--json", EXAMPLE) == taken(EXAMPLE, "--json") == (EXAMPLE, "-")
    assert taken("--json", EXAMPLE, "node1") == (EXAMPLE, "-", "node1")
    assert taken("--json", "a", EXAMPLE) == taken(EXAMPLE, "--json", "a") == (EXAMPLE, "a")
    assert "inventories/nowhere does not exist" in b2ct("verify", "--json", "nowhere")


MOVING = "node drain, node resume, node remove, evacuate, update"
MEDIA = "usb image, iso build"
#: Modules whose hints name options without a command, and all commands that can show these hints.
SHOWN_BY = {
    "b2ct/board/": "install",
    "b2ct/opennebula/workers/access.py": "workers handover, workers probe",
    "b2ct/opennebula/workers/send_image.py": "workers send-image",
    "b2ct/opennebula/desktop/exporting.py": "vm export",
    "b2ct/opennebula/desktop/importing.py": "vm import",
    "b2ct/opennebula/desktop/transfer.py": "vm import, vm export",
    "b2ct/opennebula/images.py": "deploy",
    "b2ct/opennebula/machines/placement.py": MOVING,
    "b2ct/commands/_image.py": "image build",
    "b2ct/deploy/receipts.py": "plan, deploy",
    "b2ct/verify/formats.py": "verify",
    "b2ct/discover/": "discover",
    "b2ct/image/sharing/import_systems.py": "image import",
    "b2ct/image/sharing/minisign.py": "image publish, image revoke",
    "b2ct/lab/site.py": "rehearse",
    "b2ct/load/vault_passwords.py": "check, deploy, vault, kickstart, oemdrv, backup list",
    "b2ct/maintain/backups/backup.py": "backup",
    "b2ct/maintain/access/rotate.py": "startup",
    "b2ct/maintain/access/ban.py": "user ban",
    "b2ct/maintain/evacuation/drain.py": "node drain",
    "b2ct/maintain/evacuation/evacuate.py": "evacuate",
    "b2ct/maintain/switching/power_machines.py": "shutdown",
    "b2ct/maintain/evacuation/remove.py": "node remove",
    "b2ct/maintain/backups/restore_dump.py": "database restore",
    "b2ct/maintain/backups/restore": "restore",
    "b2ct/maintain/switching/startup.py": "startup",
    "b2ct/maintain/updates/update.py": "update",
    "b2ct/media/debian.py": "usb image",
    "b2ct/media/": MEDIA,
    "b2ct/new/": "new",
    "b2ct/maintain/backups/dumps.py": "restore, database restore",
    "b2ct/support/": "support-bundle",
    "b2ct/vendor/add.py": "base add",
    "b2ct/vendor/netboot.py": "base fetch",
    "b2ct/vendor/proof.py": "base",
    "b2ct/vendor/resolve.py": "base add",
    "b2ct/vendor/signature.py": "base fetch, base add",
    "iso_builder/fat/geometry.py": "usb image",
    "iso_builder/layouts.py": MEDIA,
}
#: Their hints are about the lines of a kickstart.
OF_KICKSTARTS = "b2ct/render/"
_CUES = "add|with|without|give|use|or|and|out|leave|name an?|as|but|[;:]"


def named(text: str) -> Iterator[tuple[str, str]]:
    """Iterate over the options of b2ct in a text, each with its command if that is named."""
    call = r"b2ct ([a-z-]+)( [a-z-]+)?((?: (?!and |or |with |to |is )[^\s,;:`)]+)*)"
    for first, second, rest in re.findall(call, text):
        if name := next((one for one in (first + second, first) if one in COMMANDS), ""):
            yield from ((name, one) for one in re.findall(OPTION, f"{second} {rest}"))
    bare = rf"(?:^(?=\S+ (?:is|says|names) )|(?i:(?<![a-z-])(?:{_CUES})|[;:]) )({OPTION})"
    yield from (("", one) for one in re.findall(bare, re.sub(call, "", text)))


def texts_of(file: Path) -> Iterator[str]:
    """Iterate over the texts of a module but for its docstrings, with X for each inserted value."""
    nodes = list(ast.walk(ast.parse(file.read_text())))
    skipped = {id(one.value) for one in nodes if isinstance(one, ast.Expr)}
    skipped |= {id(part) for one in nodes if isinstance(one, ast.JoinedStr) for part in one.values}
    for one in nodes:
        if isinstance(one, ast.JoinedStr):
            yield "".join(it.value if isinstance(it, ast.Constant) else "X" for it in one.values)
        elif (
            isinstance(one, ast.Constant) and isinstance(one.value, str) and id(one) not in skipped
        ):
            yield one.value


def test_a_help_names_only_options_that_its_command_has() -> None:
    wrong = [
        f"{name}: {other} {option}"
        for name, command in COMMANDS.items()
        for text in (command.help, *(getattr(one, "help", "") or "" for one in command.params))
        for part in re.split(r"\n\n|\n(?=\s+b2ct )", text)
        for other, option in named(" ".join(part.split()))
        if option not in options_of(other or name)
    ]
    assert wrong == []


def test_a_hint_names_only_options_that_its_command_has() -> None:
    wrong = []
    count = 0
    for file in (*ROOT.glob("b2ct/**/*.py"), *ROOT.glob("iso_builder/**/*.py")):
        path = str(file.relative_to(ROOT))
        if not re.search(OPTION, file.read_text()) or path.startswith(OF_KICKSTARTS):
            continue
        users = next((names for top, names in SHOWN_BY.items() if path.startswith(top)), "")
        if file.parent.name == "commands" and not users:
            users = {"_work": MOVING, "_media": MEDIA}.get(file.stem, file.stem.replace("_", "-"))
        for name, option in (one for text in texts_of(file) for one in named(text)):
            count += 1
            lacking = [one for one in (name or users).split(", ") if option not in options_of(one)]
            wrong += [f"{path}: {one or 'see SHOWN_BY'}: {option}" for one in lacking]
    assert wrong == []
    assert count > 100


def test_roles_and_installers_name_only_options_that_exist() -> None:
    files = (*ROOT.glob("roles/**/*.yml"), *ROOT.glob("kickstart_templates/**/*.sh"))
    lines = (line for file in files for line in file.read_text().splitlines() if "b2ct " in line)
    found = [(name, option) for line in lines for name, option in named(line.replace('"', ";"))]
    assert found
    assert [(name, one) for name, one in found if name and one not in options_of(name)] == []


def test_options_are_found_in_texts() -> None:
    text = "name another mirror with --mirror URL, or: b2ct usb image X --all --mirror; ls --all"
    assert {*named(text)} == {("", "--mirror"), ("usb image", "--all"), ("usb image", "--mirror")}
    assert "--mirror" in options_of("image") - options_of("usb image")
