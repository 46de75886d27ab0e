"""Examples of the files that b2ct stores, and of the data that its programs exchange.

``python -m tests.releases.stored_fields`` prints the content of stored_fields.txt.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import tempfile
from dataclasses import asdict
from pathlib import Path
from typing import Any
from unittest import mock

from b2ct.changes.nodes import NodeState
from b2ct.declarations.roles import Declaration
from b2ct.deploy import on_host
from b2ct.deploy.lock import Holder
from b2ct.discover.record import ServerRecord
from b2ct.downloads.catalogue import FileEntry, NetbootEntry
from b2ct.downloads.download import _ResumeInfo
from b2ct.downloads.store import Documents
from b2ct.downloads.store import Record as MediaRecord
from b2ct.image.recipe import Recipe
from b2ct.image.revocations import PublisherState
from b2ct.image.store import Manifest as ImageManifest
from b2ct.lab.running import LabDescription
from b2ct.lab.settings import Settings as LabSettings
from b2ct.maintain.backups.saved import BackupMetadata, StoredBackup, marker_tags
from b2ct.maintain.updates.upgrade_steps import Fact, UpgradePlan
from b2ct.media.manifest import Manifest as MediaManifest
from b2ct.remote.record import Entry
from b2ct.shared.leftovers.node import Item
from b2ct.shared.node import rounds
from b2ct.shared.node.capacity import VmResources
from b2ct.shared.node.programs import trial_frontend, usage
from b2ct.shared.node.programs.deployed.rules import Edit
from b2ct.shared.node.programs.ec2.gateway import ACTIONS
from b2ct.shared.node.programs.jail import record as quarantine
from b2ct.shared.node.programs.overflow import ledger
from b2ct.shared.opennebula.record import (
    DeploymentRecord as ObjectRecord,
)
from b2ct.shared.san_iscsi import IscsiLogin
from b2ct.support_bundle.gather import Gathered
from b2ct.system.process import Process
from tests.releases.examples import ANY_TEXT, example, pin_text


def fields_of(record_class: type) -> dict[str, Any]:
    """Return an example of a dataclass or of a pydantic model, as the product serializes it."""
    record = example(record_class)
    return record.model_dump(warnings=False) if hasattr(record, "model_dump") else asdict(record)


def decoded_record(template: str) -> Any:
    """Return the JSON in the attribute RECORD of an OpenNebula document."""
    return json.loads(base64.b64decode(re.search(r'RECORD(?:="|>)([\w+/=]+)', template)[1]))


def bursting_files(folder: Path) -> dict[str, list[Any]]:
    file = folder / "ledger.json"
    instance = {"begun": 0}
    cloud = {"cloud": {"name": ANY_TEXT}, "starts": {ANY_TEXT: instance}}
    file.write_text(json.dumps({"seconds": {}, "books": {ANY_TEXT: cloud}}))
    with mock.patch.object(ledger, "LEDGER_FILE", str(file)):
        state = ledger.Ledger()
        state.save()
    return {
        "ledger.json": [json.loads(file.read_text())],
        "ledger.json, a new instance": [vars(ledger.Instance(0))],
        "hours.json": [state.report()],
    }


def receipts(folder: Path) -> Any:
    file = folder / "receipts.json"
    request = {"file": str(file), "do": "write", "run": "1", "stage": "base", "watched": []}
    on_host.handle_request(request | {"roles": [ANY_TEXT, "unfinished"]})
    on_host.handle_request(request | {"receipts": {ANY_TEXT: ["hash", [ANY_TEXT]]}})
    return json.loads(file.read_text())


def usage_columns(folder: Path) -> dict[str, Any]:
    with contextlib.closing(usage.open_store(str(folder / "usage.db"))) as store:
        tables = store.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
        query = "SELECT name, type FROM pragma_table_info(?)"
        return {table: dict(store.execute(query, (table,))) for (table,) in tables}


def quarantine_record() -> Any:
    with mock.patch.object(quarantine, quarantine.read_documents.__name__, return_value=[]):
        return decoded_record(quarantine.QuarantineRecord(mock.Mock())._serialize())


def backup_tags() -> dict[str, None]:
    return dict.fromkeys(tag.partition("=")[0] for tag in marker_tags(example(StoredBackup), []))


def stored_files() -> dict[str, list[Any]]:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        written = {
            **bursting_files(folder),
            "receipts.json": [receipts(folder)],
            "usage.db": [usage_columns(folder)],
        }
    objects = ObjectRecord(set(), [], set(), 1).write()
    return {
        **written,
        "about.json": [fields_of(BackupMetadata)],
        "backup tags": [backup_tags()],
        "base media record": [fields_of(MediaRecord)],
        "base media proof folder": [fields_of(Documents)],
        "catalogue entry": [fields_of(FileEntry), fields_of(NetbootEntry)],
        "helper service state": [json.loads(rounds.encode_state([], 1))],
        "image manifest.json": [fields_of(ImageManifest), {"settings": example(Recipe).settings()}],
        "lab.json": [fields_of(LabDescription)],
        "lab.yml": [fields_of(LabSettings)],
        "lab process file": [fields_of(Process)],
        "lock file": [json.loads(example(Holder).as_json())],
        "managed objects document": [decoded_record(objects.arguments[1])],
        "media manifest.json": [json.loads(example(MediaManifest).text())],
        "publishers.json": [{ANY_TEXT: fields_of(PublisherState)}],
        "quarantine document": [quarantine_record()],
        "resumable download": [fields_of(_ResumeInfo)],
        "role declaration": [fields_of(Declaration)],
        "unfinished.json": [{"work": [fields_of(Entry)]}],
        "unfinished.json, upgrade facts": [
            dict.fromkeys(Fact),
            {Fact.PLAN: fields_of(UpgradePlan)},
        ],
        "unknown server record": [fields_of(ServerRecord)],
    }


def exchanged_data() -> dict[str, list[Any]]:
    """Return what one side names by a field or a function, and the other side by a string."""
    requests = [name for name in vars(trial_frontend.TrialVm) if not name.startswith("_")]
    return {
        "deployed, result": [fields_of(NodeState), {"edits": [example(Edit)._asdict()]}],
        "EC2 actions": [dict.fromkeys(ACTIONS)],
        "leftovers of a node": [dict.fromkeys(Item._fields)],
        "san_iscsi, result": [{"logins": [fields_of(IscsiLogin)]}],
        "support-bundle, sections": [fields_of(Gathered)],
        "VM resources": [dict.fromkeys(VmResources._fields)],
        "vm try, requests": [dict.fromkeys(requests)],
    }


def stored_fields() -> dict[str, list[Any]]:
    return stored_files() | exchanged_data()


if __name__ == "__main__":
    print(pin_text(stored_fields()), end="")
