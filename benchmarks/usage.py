"""Measure how long the front-end needs to sum a year of history, from an empty store.

    .venv/bin/python benchmarks/usage.py [--machines 100000] [--rounds 3]

oned's replies are written to files first. "sum" reads them through b2ct's client, fills the store
and adds it up. "parse" gives each record once to ElementTree, without XML-RPC around it.
The target is 3 times that, in under 300 MB, growing linearly.
"""

from __future__ import annotations

import argparse
import gc
import hashlib
import os
import subprocess
import sys
import tempfile
import xmlrpc.client
from pathlib import Path
from xml.etree.ElementTree import fromstring

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from b2ct.shared.node.programs import usage  # noqa: E402 - it needs the path above
from benchmarks.measure import Case, measure, table  # noqa: E402
from tests.support.doubles.oned.year import END, ScriptedOned, random_year_of_vms  # noqa: E402

#: Pads each record to 2 kB, the size of the smallest real records.
PADDING = "".join(f"<KEY_{n}><![CDATA[value {n}]]></KEY_{n}>" for n in range(44))


def sum_usage(folder: Path, store: str, past: ScriptedOned | None = None) -> None:
    """Sum the usage from the oned replies recorded in ``folder``, and check the total.

    ``store`` is the path of the usage database, and the file "truth" has the expected wall seconds.
    With ``past``, a simulated oned, each reply is first generated and recorded.
    """
    gc.disable()  # as the usage program's main() does

    class Replay(usage.Client):
        def exchange(self, method, body, is_read_only):
            """Return the recorded reply, from a file that is named after the request's hash."""
            file = folder / hashlib.sha256(body).hexdigest()
            if past:
                text = past.text(method, *xmlrpc.client.loads(body)[0][2:])
                file.write_text(xmlrpc.client.dumps(([True, text, 0],), methodresponse=True))
            return file.read_bytes()

    db = usage.open_store(store)
    usage.UsageCollector(db, Replay(login="nobody:nothing"), END).run()
    assert sum(row[3] for row in usage.monthly_totals(db)["rows"]) == int(
        (folder / "truth").read_text()
    )


def prepare(folder: Path) -> None:
    """Write a year of oned's accounting replies for as many VMs as the folder's name says.

    The *.xml files are the input of the step "parse", and the recorded replies that of "sum". The
    file "truth" has the expected total of wall seconds.
    """
    vm_count = int(folder.name)
    vms = random_year_of_vms(vm_count, vm_count // 500)
    folder.mkdir()
    total_wall_s = sum(run.stop - run.start for vm in vms for run in vm.runs)
    (folder / "truth").write_text(str(total_wall_s))
    for first in range(0, vm_count, 1000):
        batch = ScriptedOned(vms[first : first + 1000], END, padding=PADDING)
        (folder / f"{first}.xml").write_text(batch.text("one.vmpool.accounting", 0, END))
    sum_usage(folder, str(folder / "usage.db"), ScriptedOned(vms, END, padding=PADDING))
    print(f"{vm_count} machines: a store of {(folder / 'usage.db').stat().st_size / 1e6:.0f} MB")


STEPS = {
    "prepare": prepare,
    "parse": lambda folder: [len(fromstring(file.read_bytes())) for file in folder.glob("*.xml")],
    "sum": lambda folder: sum_usage(folder, f"{os.environ['OUT']}/usage.db"),
}


def main() -> None:
    """Compare summing the usage with parsing the same records, and print the table.

    Each step runs in a new process: the program calls itself with the hidden option --step.
    """
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--step", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.step:
        STEPS[options.step[0]](Path(options.step[1]))
        return
    step = (sys.executable, __file__, "--step")
    large_count = options.machines
    small_count = options.machines // 10
    with tempfile.TemporaryDirectory() as data, tempfile.TemporaryDirectory() as out:
        for count in (large_count, small_count):
            subprocess.run([*step, "prepare", f"{data}/{count}"], check=True)
        cases = [
            Case(f"parse {large_count}", (*step, "parse", f"{data}/{large_count}")),
            Case(
                f"sum {large_count}",
                (*step, "sum", f"{data}/{large_count}"),
                (f"parse {large_count}",),
                3,
            ),
            Case(
                f"sum {small_count}",
                (*step, "sum", f"{data}/{small_count}"),
                (f"sum {large_count}",),
            ),
        ]
        print(table(measure(cases, Path(out), rounds=options.rounds, before=lambda: None)))


if __name__ == "__main__":
    main()
