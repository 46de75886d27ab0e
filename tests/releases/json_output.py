"""Examples of the JSON that each command prints.

``python -m tests.releases.json_output`` prints the content of json_output.txt.
"""

from __future__ import annotations

import contextlib
import inspect
import io
import json
import shutil
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any
from unittest import mock

import click
from click.testing import CliRunner

from b2ct.bmc import report as install_report
from b2ct.cli import main
from b2ct.clusters.drill import DrillReport
from b2ct.clusters.fencing import FenceReport, FenceStatus
from b2ct.clusters.pair import PairStatus
from b2ct.clusters.san import SanStatus
from b2ct.clusters.switch import SwitchReport
from b2ct.commands import _image, _usb_key, base, prune
from b2ct.deploy import events, plan_text, view
from b2ct.deploy.plan import Plan, Risk, Unknown
from b2ct.deploy.results import Failure, StageEnd
from b2ct.discover import report as discover_report
from b2ct.discover.record import ListedServer
from b2ct.downloads.manage import ListRow
from b2ct.downloads.store import Record
from b2ct.image.store import Image
from b2ct.lab.status import LabStatus
from b2ct.leftovers import report as leftovers_report
from b2ct.leftovers.sources import SearchResult
from b2ct.maintain.backups.dumps import Dumps
from b2ct.maintain.backups.restic import open_restic
from b2ct.maintain.backups.saved import StoredBackup, complete_backups
from b2ct.maintain.status import Status
from b2ct.maintain.work import Work
from b2ct.media.manifest import Manifest as MediaManifest
from b2ct.opennebula.accounts import AccountList
from b2ct.opennebula.desktop.report import Exported, Imported
from b2ct.opennebula.endorse import Endorsed
from b2ct.opennebula.staging import Staged
from b2ct.opennebula.trial.report import VmReport
from b2ct.opennebula.usage.report import KEYS, Amount, UsageReport
from b2ct.opennebula.workers.grid_handover import grid_facts
from b2ct.opennebula.workers.handover import Handover, Handovers
from b2ct.opennebula.workers.probe import Probes
from b2ct.opennebula.workers.send_image import SentImage
from b2ct.opennebula.workers.software import SoftwareChecks
from b2ct.raid.replace import Replacement
from b2ct.remote.record import Entry
from b2ct.remote.unreachable import SiteUnreachable
from b2ct.shared.node.programs.idle.policy import IdlePolicy
from b2ct.show import vpn
from b2ct.support_bundle.archive import Bundle
from b2ct.text.console import ProgressPrinter
from b2ct.verify import formats
from b2ct.verify.model import Report
from iso_builder.devices import BlockDevice
from iso_builder.inspection import IsoReport
from iso_builder.keyinspect import KeyReport
from iso_builder.verification import VerifyReport
from iso_builder.writer import WriteResult
from tests.releases.examples import ANY_TEXT, example, literal_keys, pin_text, stubbed

SITES = Path(__file__).parent / "0.6.0/sites"
#: These print a plan of steps, and how far it was carried out.
MAINTENANCE_COMMANDS = (
    *("backup", "restore", "update", "upgrade", "evacuate", "shutdown", "startup", "rotate"),
    *("give-up", "node drain", "node remove", "node resume", "user ban", "user unban"),
)
#: These print the events of a playbook, as JSON lines.
PLAYBOOK_COMMANDS = ("deploy", "san check", "san grow", "database restore")
MEDIA_COMMANDS = ("iso build", "usb image", "oemdrv")


def all_commands(command: click.Command = main, name: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the name, such as ``node drain``, and the click object of each command."""
    yield name, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for child in command.list_commands(context):
            yield from all_commands(command.get_command(context, child), f"{name} {child}".strip())


def callback(name: str) -> Callable[..., Any]:
    return inspect.unwrap(dict(all_commands())[name].callback)


def run_command(*argv: object) -> Any:
    result = CliRunner().invoke(main, [*map(str, argv), "--json"], catch_exceptions=False)
    return json.loads(result.stdout)


def printed(function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    with contextlib.redirect_stdout(io.StringIO()) as stdout:
        function(*arguments, **options)
    return json.loads(stdout.getvalue())


def playbook_events() -> dict[str, Any]:
    stream = io.StringIO()
    printer = view.Json(stream)
    printer.stage(ANY_TEXT)
    printer.event(example(events.Result))
    printer.ended(example(StageEnd))
    printer.checked([example(Failure)])
    printer.notes([ANY_TEXT])
    return {event["event"]: event for event in map(json.loads, stream.getvalue().splitlines())}


def backup_list() -> Any:
    with stubbed(open_restic, None), stubbed(complete_backups, [example(StoredBackup)]):
        return run_command("backup", "list", SITES / "ha2")


def offline_commands() -> dict[str, list[Any]]:
    """Run the commands that only read a site."""
    with tempfile.TemporaryDirectory() as folder:
        site = shutil.copy(SITES / "new/site.yml", folder)
        kickstart = run_command("kickstart", site, "control1", "-o", f"{folder}/kickstarts")
        Path(site).write_text("site: {}\n")
        refused = run_command("check", site)
    return {
        "check": [run_command("check", SITES / "ha2"), refused],
        "kickstart": [kickstart],
        "show": [run_command("show", SITES / "ha2")],
        # interface.txt has the settings that the schema describes.
        "schema": [dict.fromkeys(run_command("schema"))],
    }


def media_commands() -> dict[str, list[Any]]:
    record = base._record_as_json(example(Record))
    images = printed(_image.print_images, [example(Image)], as_json=True)
    return {
        **{name: [json.loads(example(MediaManifest).text())] for name in MEDIA_COMMANDS},
        "base add": [record],
        "base fetch": [[record]],
        "base verify": [[record]],
        "base list": [[base._listing_as_json(example(ListRow))]],
        "image build": [images, literal_keys(_image.build_rocci_system)],
        "image capture": [images],
        "image import": [images],
        "image list": [images],
        "image publish": [literal_keys(callback("image publish"))],
        "image endorse": [example(Endorsed).as_json()],
        "image stage": [example(Staged).as_json()],
        "iso inspect": [asdict(example(IsoReport))],
        "iso verify": [asdict(example(VerifyReport))],
        "usb inspect": [asdict(example(KeyReport))],
        "usb list": [[_usb_key.device_as_json(example(BlockDevice))]],
        "usb write": [_usb_key._result_as_json(example(WriteResult))],
    }


def deployment_commands() -> dict[str, list[Any]]:
    found = example(SearchResult)
    leftovers = leftovers_report.as_json(found.leftovers, found.unknown)
    plan = example(Plan, unknown=(example(Unknown), example(Unknown, host="")))
    errors = dict.fromkeys(found.leftovers, ANY_TEXT)
    server = example(ListedServer).model_dump(exclude={"node"}, warnings=False)
    return {
        **{name: [playbook_events()] for name in PLAYBOOK_COMMANDS},
        "deploy": [playbook_events(), {"leftovers": leftovers}],
        "install": [
            literal_keys(install_report.InstallPlan.as_json),
            literal_keys(install_report.InstallOutcome.as_json),
            literal_keys(install_report._target_fields),
            {"step": literal_keys(install_report.ProgressView.__call__)},
        ],
        "discover": [
            literal_keys(discover_report.Discovery.as_json),
            {"servers": [server, literal_keys(discover_report._finding_as_json)]},
            {"list": literal_keys(discover_report._list_as_json)},
        ],
        "plan": [json.loads(plan_text.json_text(plan))],
        # These values are made from the names of an enum's members.
        "(risks of a plan)": [dict.fromkeys(risk.word for risk in Risk)],
        "verify": [json.loads(formats.json_text(example(Report)))],
        "prune": [printed(prune._print_json, found, found.leftovers, found.leftovers, errors)],
        "rehearse": [literal_keys(callback("rehearse"))],
        "lab inventory": [literal_keys(callback("lab inventory"))],
        "lab status": [asdict(example(LabStatus))],
        "lab up": [literal_keys(callback("lab up"))],
    }


def operation_commands() -> dict[str, list[Any]]:
    unfinished = example(Entry, command="update").as_json(ANY_TEXT)
    dump = dict.fromkeys(("file", "made", "contents"))
    return {
        **{name: [example(Work).as_json()] for name in MAINTENANCE_COMMANDS},
        "status": [example(Status, unfinished=[unfinished]).as_json()],
        "backup list": [backup_list()],
        "database list": [Dumps({ANY_TEXT: [dump]}, {}).as_json()],
        "disk replace": [example(Replacement).as_json()],
        "fence status": [example(FenceStatus).as_json()],
        "fence test": [
            dict.fromkeys(literal_keys(callback("fence test")), (example(FenceReport).as_json(),))
        ],
        "ha drill": [
            dict.fromkeys(literal_keys(callback("ha drill")), (example(DrillReport).as_json(),))
        ],
        "ha status": [example(PairStatus).as_json()],
        "ha switch": [example(SwitchReport).as_json()],
        "san status": [example(SanStatus).as_json()],
        "support-bundle": [example(Bundle).as_json()],
        "vpn handover": [example(vpn.VpnHandover, entry=literal_keys(vpn.handover)).as_json()],
    }


def cloud_commands() -> dict[str, list[Any]]:
    amounts = {(ANY_TEXT,) * len(KEYS): example(Amount)}
    handover = mock.Mock(as_json=lambda: literal_keys(Handover.as_json))
    return {
        "idle": [literal_keys(IdlePolicy.report)],
        "usage": [example(UsageReport, amounts=amounts, by=KEYS).as_json()],
        "user list": [example(AccountList).as_json()],
        "vm export": [example(Exported).as_json()],
        "vm import": [example(Imported).as_json()],
        "vm try": [example(VmReport).as_json()],
        "workers check": [example(SoftwareChecks).as_json()],
        "workers handover": [
            Handovers((handover,)).as_json(),
            {"workers": [{"ec2": literal_keys(Handover._ec2_facts)}]},
            {"workers": [{"grid": literal_keys(grid_facts)}]},
        ],
        "workers probe": [example(Probes).as_json()],
        "workers send-image": [example(SentImage, image="worker").as_json()],
    }


def json_outputs() -> dict[str, list[Any]]:
    """Return examples of each command's JSON, and of what many commands print."""
    return {
        **offline_commands(),
        **media_commands(),
        **deployment_commands(),
        **operation_commands(),
        **cloud_commands(),
        "(progress)": [literal_keys(ProgressPrinter.__call__)],
        "(unreachable site)": [example(SiteUnreachable).as_json()],
    }


if __name__ == "__main__":
    print(pin_text(json_outputs()), end="")
