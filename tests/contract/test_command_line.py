"""The CLI uses consistent option names, and its help and hints mention only existing options."""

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
from b2ct.errors import B2ctError
from b2ct.load import load_site
from tests.support.project.command_line import COMMANDS, VISIBLE_PARAMETERS

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = str(ROOT / "inventories/example")
OPTION = r"(?<![\w-])--[a-z][a-z0-9-]*"


@cache
def options_of(name: str) -> set[str]:
    """Return the options shown in the help of a command, or of all commands in a group."""
    params = (
        param
        for command_name, param in VISIBLE_PARAMETERS
        if f"{command_name} ".startswith(f"{name} ")
    )
    return {"--help"}.union(*(param.opts + param.secondary_opts for param in params))


def parse_params(name: str, *argv: str) -> dict[str, object]:
    """Parse a command's arguments without running it, and return its parameters."""
    with click.Context(main) as root:
        return COMMANDS[name].make_context(name, list(argv), root).params


def b2ct_output(*argv: str) -> str:
    """Run b2ct with these arguments and return its output."""
    return CliRunner().invoke(main, argv, terminal_width=78).output


def test_main_help_lists_commands_in_their_groups() -> None:
    sections = b2ct_output("--help").split("\n\n")[-len(GROUPS) :]
    commands_by_group = {
        section.split(":")[0].lower(): tuple(re.findall(r"(?m)^  (\S+)", section))
        for section in sections
    }
    assert commands_by_group == {group: tuple(names) for group, names in GROUPS.items()}


def test_summaries_in_main_help_equal_those_of_the_commands() -> None:
    for summaries in GROUPS.values():
        assert summaries == {name: COMMANDS[name].short_help for name in summaries}


def test_command_list_shows_first_help_sentence_untruncated() -> None:
    for name, command in COMMANDS.items():
        sentence = re.split(r"(?<=\.) ", " ".join(command.help.split()))[0]
        parent_help = help_of(name.rpartition(" ")[0])
        assert sentence.replace(" ", "") in "".join(parent_help.split()), name


@cache
def help_of(name: str) -> str:
    return b2ct_output(*name.split(), "--help")


#: Patterns for synonyms of the standard options, each with the commands that use such an option in
#: another sense.
SYNONYM_OPTIONS = {
    r"--(limit|nodes?|hosts?)": {"discover"},
    r"--(lost|without|dead|down|off|.*-are-off)": {"evacuate"},
    r"--(yes|confirm|replace|reinstall|overwrite|really)": {"new", "discover"},
    r"--(check|pretend|simulate|no-act)": set(),
    r"--(list|wait|.*-(seconds|minutes))": set(),
}


@pytest.mark.parametrize("pattern", SYNONYM_OPTIONS)
def test_no_command_uses_a_synonym_of_a_standard_option(pattern: str) -> None:
    """For example, no command has ``--pretend`` in place of ``--dry-run``.

    ``SYNONYM_OPTIONS`` lists the commands in which such an option means something else.
    """
    command_names = {
        name
        for name, param in VISIBLE_PARAMETERS
        if any(re.fullmatch(pattern, option) for option in param.opts)
    }
    assert command_names == SYNONYM_OPTIONS[pattern]


def test_nodes_are_positional_and_listing_commands_are_named_list() -> None:
    """Check two naming conventions of the CLI; each assertion lists the accepted exceptions.

    A NODE is an argument, not an option. A command whose help starts with "List" is named ``list``.
    """
    node_options = {
        param.opts[-1]
        for _, param in VISIBLE_PARAMETERS
        if param.metavar == "NODE" and "-" in param.opts[-1]
    }
    assert node_options == {"--is-off", "--to", "--like"}
    listing_commands = {
        name for name, command in COMMANDS.items() if re.match(r"List [^.]*\.", command.help)
    }
    assert {name for name in listing_commands if not name.endswith(" list")} == {
        "idle",
        "user",
        "database",
    }


def test_shared_options_are_declared_once() -> None:
    """Commands reuse one click declaration of each common option, and do not repeat it."""
    declared = Counter(
        option
        for file in (ROOT / "b2ct/commands").glob("*.py")
        # These commands have their own prompts and their own handling of --json.
        if file.stem not in {"new", "discover", "schema", "verify"}
        for option in set(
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
    assert {option: declared[option] for option in shared} == dict.fromkeys(shared, 1)


def test_every_duration_option_accepts_units() -> None:
    """A number without a unit means seconds only in the four commands listed here."""
    duration_pattern = r"How long|Give up if|SECONDS|MINUTES|--timeout"
    duration_options = {
        (name, param.opts[0]): param
        for name, param in VISIBLE_PARAMETERS
        if re.search(duration_pattern, f"{param.opts} {param.metavar} {getattr(param, 'help', '')}")
    }
    assert [
        key for key, param in duration_options.items() if not isinstance(param.type, Duration)
    ] == []
    default_to_seconds = {
        name for (name, _), param in duration_options.items() if param.type("30") == 30
    }
    assert default_to_seconds == {"vm try", "vm import", "vm export", "workers check"}
    params = parse_params("shutdown", EXAMPLE, "--grace", "10m")
    assert (params["grace_s"], params["limit_s"]) == (600, 30 * 60)


def test_duration_parses_units_and_rejects_invalid_or_out_of_range() -> None:
    """The default unit is minutes, and the allowed range is 10 to 90000 seconds."""
    parse_duration = Duration("minutes", (10, 90000))
    seconds_by_text = {
        "90s": 90,
        "10 min": 600,
        "2H": 7200,
        "1h30m": 5400,
        "1.5 hours": 5400,
        "1d": 86400,
    }
    assert {text: parse_duration(text) for text in seconds_by_text} == seconds_by_text
    assert [parse_duration(text) for text in ("2", "0.5", "1e1")] == [120, 30, 600]
    for text in ("", "0", "-5", "0m", "nan", "m", "1:30", "1h30", "10ms", "2 months", "9s", "2d"):
        with pytest.raises(click.BadParameter, match="is not"):
            parse_duration(text)


def test_host_pattern_joins_nodes_and_rejects_unknown_names() -> None:
    site = load_site(Path(EXAMPLE))
    assert host_pattern(site, ()) is None
    assert host_pattern(site, ["all:!node2"]) == "all:!node2"
    patterns = ["cache1", "control", "hypervisor[0:1]:!node2"]
    assert host_pattern(site, patterns) == "cache1,control,hypervisor[0:1],!node2"
    for bad_patterns in (["node1", "nod2"], [""]):
        with pytest.raises(B2ctError, match="unknown node or group"):
            host_pattern(site, bad_patterns)


def test_group_named_like_a_stage_prints_hint_about_stage_option(
    capsys: pytest.CaptureFixture,
) -> None:
    """``cache`` is both a group of nodes and a stage.

    The hint appears only if ``--stage`` is given too, here as ``--stage network``.
    """
    site = load_site(Path(EXAMPLE))
    assert (host_pattern(site, ["cache"]), capsys.readouterr().err) == ("cache", "")
    assert host_pattern(site, ["cache"], ["network"]) == "cache"
    assert "write --stage cache" in capsys.readouterr().err


def test_backup_tells_site_named_list_from_list_subcommand(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`b2ct backup list` backs up the site "list" if that exists and no other site follows."""

    def resolve(*argv: str) -> tuple[str, str]:
        """Return the command and the site name that `b2ct backup ARGV` resolves to."""
        with click.Context(main) as root:
            context = COMMANDS["backup"].make_context("backup", list(argv), root)
        return context.info_name, context.params["site"].name

    monkeypatch.chdir(tmp_path)
    assert "backup list [OPTIONS] SITE" in b2ct_output("backup", "list")
    (tmp_path / "inventories/list").mkdir(parents=True)
    assert resolve("list") == resolve("list", "-u", "ada", "--init") == ("backup", "list")
    assert resolve("list", "--json", "list") == ("backup list", "list")
    assert resolve("torino", "--prune") == ("backup", "torino")


def test_verify_json_option_does_not_consume_site_argument() -> None:
    """``--json`` takes an optional file name, and means stdout (``-``) without one."""

    def parse_verify(*argv: str) -> tuple[str, ...]:
        """Return the site, the JSON file and the nodes that `b2ct verify` parses."""
        params = parse_params("verify", *argv)
        return str(params["site"]), str(params["json_file"]), *params["nodes"]

    assert parse_verify("--json", EXAMPLE) == parse_verify(EXAMPLE, "--json") == (EXAMPLE, "-")
    assert parse_verify("--json", EXAMPLE, "node1") == (EXAMPLE, "-", "node1")
    assert (
        parse_verify("--json", "a", EXAMPLE)
        == parse_verify(EXAMPLE, "--json", "a")
        == (EXAMPLE, "a")
    )
    assert "inventories/nowhere does not exist" in b2ct_output("verify", "--json", "nowhere")


MIGRATING_COMMANDS = "node drain, node resume, node remove, evacuate, update"
MEDIA_COMMANDS = "usb image, iso build"
#: Modules whose hints mention options without a command, each with all commands that can show those
#: hints.
SHOWN_BY = {
    "b2ct/bmc/": "install",
    "b2ct/opennebula/workers/access.py": "workers handover, workers probe",
    "b2ct/opennebula/workers/send_image.py": "workers send-image",
    "b2ct/opennebula/desktop/exporting.py": "vm export",
    "b2ct/opennebula/desktop/importing.py": "vm import",
    "b2ct/opennebula/desktop/transfer.py": "vm import, vm export",
    "b2ct/opennebula/images.py": "deploy",
    "b2ct/opennebula/vms/placement.py": MIGRATING_COMMANDS,
    "b2ct/commands/_image.py": "image build",
    "b2ct/commands/_usb_key.py": "usb create, usb write",
    "b2ct/commands/_own_kickstart.py": "iso build, usb image, usb create",
    "b2ct/media/own_kickstart.py": "iso build, usb image, usb create",
    "b2ct/deploy/view.py": "plan, deploy",
    "b2ct/verify/formats.py": "verify",
    "b2ct/discover/new_site.py": "new",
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
    "b2ct/maintain/switching/power_vms.py": "shutdown",
    "b2ct/maintain/evacuation/remove.py": "node remove",
    "b2ct/maintain/backups/restore_dump.py": "database restore",
    "b2ct/maintain/backups/restore": "restore",
    "b2ct/maintain/switching/startup.py": "startup",
    "b2ct/maintain/updates/update.py": "update",
    "b2ct/media/debian.py": "usb image",
    "b2ct/media/": MEDIA_COMMANDS,
    "b2ct/new/": "new",
    "b2ct/maintain/installed.py": "new",
    "b2ct/maintain/arrival.py": "up",
    "b2ct/maintain/backups/dumps.py": "restore, database restore",
    "b2ct/commands/_discover": "discover",
    "b2ct/support_bundle/": "support-bundle",
    "b2ct/downloads/add.py": "base add",
    "b2ct/downloads/netboot.py": "base fetch",
    "b2ct/downloads/proof.py": "base",
    "b2ct/downloads/resolve.py": "base add",
    "b2ct/downloads/signature.py": "base fetch, base add",
    "iso_builder/fat/geometry.py": "usb image",
    "iso_builder/layouts.py": MEDIA_COMMANDS,
}
#: Hints in these modules mention kickstart options, not options of b2ct.
KICKSTART_MODULES = "b2ct/render/"
_OPTION_CUES = "add|with|without|give|use|or|and|out|leave|name an?|as|but|[;:]"


def mentioned_options(text: str) -> Iterator[tuple[str, str]]:
    """Yield (command, option) for each b2ct option that a text mentions.

    The command is empty for an option outside a ``b2ct ...`` call. Such an option counts only next
    to a cue word, as in "add --force", which excludes the options of other programs.
    """
    call_pattern = r"b2ct ([a-z-]+)( [a-z-]+)?((?: (?!and |or |with |to |is )[^\s,;:`)]+)*)"
    for first, second, arguments in re.findall(call_pattern, text):
        if command_name := next(
            (candidate for candidate in (first + second, first) if candidate in COMMANDS), ""
        ):
            yield from (
                (command_name, option) for option in re.findall(OPTION, f"{second} {arguments}")
            )
    bare_option_pattern = (
        rf"(?:^(?=\S+ (?:is|says|names) )|(?i:(?<![a-z-])(?:{_OPTION_CUES})|[;:]) )({OPTION})"
    )
    yield from (
        ("", option) for option in re.findall(bare_option_pattern, re.sub(call_pattern, "", text))
    )


def string_literals(file: Path) -> Iterator[str]:
    """Yield a module's strings except docstrings, with X for each f-string placeholder."""
    nodes = list(ast.walk(ast.parse(file.read_text())))
    skipped = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    skipped |= {
        id(part) for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values
    }
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            yield "".join(
                part.value if isinstance(part, ast.Constant) else "X" for part in node.values
            )
        elif (
            isinstance(node, ast.Constant)
            and isinstance(node.value, str)
            and id(node) not in skipped
        ):
            yield node.value


def test_help_mentions_only_options_that_the_command_has() -> None:
    problems = [
        f"{name}: {named_command} {option}"
        for name, command in COMMANDS.items()
        for text in (command.help, *(getattr(param, "help", "") or "" for param in command.params))
        for paragraph in re.split(r"\n\n|\n(?=\s+b2ct )", text)
        for named_command, option in mentioned_options(" ".join(paragraph.split()))
        if option not in options_of(named_command or name)
    ]
    assert problems == []


def test_error_hints_mention_only_options_that_the_command_has() -> None:
    """Search the strings of all modules for options.

    If a hint names no command, every command that can show it must have the option. ``SHOWN_BY`` or
    the module's name gives these commands. ``count`` proves that the search finds hints.
    """
    problems = []
    count = 0
    for file in (*ROOT.glob("b2ct/**/*.py"), *ROOT.glob("iso_builder/**/*.py")):
        path = str(file.relative_to(ROOT))
        if not re.search(OPTION, file.read_text()) or path.startswith(KICKSTART_MODULES):
            continue
        showing_commands = next(
            (names for prefix, names in SHOWN_BY.items() if path.startswith(prefix)), ""
        )
        if file.parent.name == "commands" and not showing_commands:
            showing_commands = {"_work": MIGRATING_COMMANDS, "_media": MEDIA_COMMANDS}.get(
                file.stem, file.stem.replace("_", "-")
            )
        for name, option in (
            mention for text in string_literals(file) for mention in mentioned_options(text)
        ):
            count += 1
            lacking = [
                command
                for command in (name or showing_commands).split(", ")
                if option not in options_of(command)
            ]
            problems += [f"{path}: {command or 'see SHOWN_BY'}: {option}" for command in lacking]
    assert problems == []
    assert count > 100


def test_roles_and_installers_name_only_options_that_exist() -> None:
    files = (*ROOT.glob("roles/**/*.yml"), *ROOT.glob("kickstart_templates/**/*.sh"))
    lines = (line for file in files for line in file.read_text().splitlines() if "b2ct " in line)
    mentions = [
        (name, option)
        for line in lines
        for name, option in mentioned_options(line.replace('"', ";"))
    ]
    assert mentions
    assert [
        (name, option) for name, option in mentions if name and option not in options_of(name)
    ] == []


def test_mentioned_options_finds_b2ct_options_and_ignores_others() -> None:
    """An option outside a b2ct call has the command ""; the ``--all`` of ``ls`` is ignored."""
    text = "name another mirror with --mirror URL, or: b2ct usb image X --all --mirror; ls --all"
    assert {*mentioned_options(text)} == {
        ("", "--mirror"),
        ("usb image", "--all"),
        ("usb image", "--mirror"),
    }
    assert "--mirror" in options_of("image") - options_of("usb image")
