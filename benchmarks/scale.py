"""Measure how the commands that need no servers grow with the nodes and users of a site.

    .venv/bin/python benchmarks/scale.py [--rounds 3] [--sizes 5/300 50/3000] [--only check show]

Sizes are pairs of a small and a large site, as nodes/users. The figures are the least CPU seconds
of the rounds, and peak MB. The target is at most 10 times as much for the large site, and for
`b2ct --help` at most 2.5 times the time of `import click`; the exit code is 1 if one is missed.
"""

from __future__ import annotations

import argparse
import copy
import os
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

import yaml  # noqa: E402

from benchmarks.measure import Case, Result, measure  # noqa: E402
from benchmarks.sites import reference_site  # noqa: E402

SIZES = ("5/300", "50/3000", "50/300", "500/3000")
MAX_RATIO = 10
MAX_HELP_RATIO = 2.5
PASSWORD = "a vault password for benchmarks"
#: Shell commands, run in the folder that ``write_inputs`` fills.
COMMANDS = {
    "check": "b2ct check site",
    "show": "b2ct show site",
    "kickstart": "b2ct kickstart site -o $OUT/files",
    "oemdrv": "b2ct oemdrv el -o $OUT/oemdrv.img",
    "new --servers": "b2ct new $OUT/new --servers servers.csv --yes --domain example.org"
    " --ssh-key key.pub --subnet 10.20.0.0/16 --dns 192.0.2.53 --disk 'ssd 480GB'"
    " --boards 192.0.2.1,192.0.2.2",
    "discover, new nodes": "cp -r few $OUT && b2ct discover servers.csv $OUT/few --yes",
    "discover, no MACs": "cp -r bare $OUT && b2ct discover servers.csv $OUT/bare --yes",
    "discover, new NICs": "cp -r old $OUT && b2ct discover servers.csv $OUT/old --yes",
    "ansible-inventory": "ansible-inventory -i site/site.yml --list | grep -c b2ct_fqdn",
    "ansible-playbook": "ansible-playbook -i site/site.yml play.yml --list-hosts | grep node1",
    "fleet": "python -c 'import b2ct.load, b2ct.remote.fleet, pathlib, sys;"
    " b2ct.remote.fleet.fleet(pathlib.Path(sys.argv[1]), (), b2ct.load.VaultOptions())'"
    " site/site.yml",
}


def write_inputs(folder: Path, nodes: int, users: int) -> None:
    """Write a site with its vault, a list of its servers, and the variants that commands need."""
    from ansible.parsing.vault import VaultLib, VaultSecret

    from b2ct.inventory import needed_secrets
    from b2ct.load import load_site

    site = reference_site(nodes, users)
    rows = ["name,serial,eno1,address,role"]
    for name, node in site["nodes"].items():
        node["serial"] = f"CZ-{name}"
        role = node.get("roles", ["hypervisor"])[0]
        cells = (name, node["serial"], node["macs"]["eno1"], node["addresses"]["service"], role)
        rows.append(",".join(cells))
    variants = {name: copy.deepcopy(site) for name in ("site", "el", "few", "bare", "old")}
    variants["el"]["install"]["release"] = "almalinux-9"
    del variants["el"]["rocci"]
    del variants["few"]["cluster"]["nodes"][2:]
    for name in list(site["nodes"])[4:]:
        del variants["few"]["nodes"][name]
        del variants["bare"]["nodes"][name]["macs"], variants["bare"]["nodes"][name]["serial"]
        macs = variants["old"]["nodes"][name]["macs"]
        macs["eno1"] = macs["eno1"].replace("52:54:01", "52:54:02")
    for name, data in variants.items():
        (folder / name).mkdir(parents=True)
        (folder / name / "site.yml").write_text(
            yaml.dump(data, Dumper=yaml.CSafeDumper, sort_keys=False)
        )
    secrets = {"vault_root_password": "root-7f3kq9wz-1", "vault_bootloader_password": "7f3kq9wz-2b"}
    secrets["vault_admin_passwords"] = {"ada": "ada-7f3kq9wz-3"}
    for index, secret in enumerate(needed_secrets(load_site(folder / "site"))):
        by_key = {key: f"{key}-7f3kq9wz{index}" for key in secret.keys}
        secrets[secret.name] = by_key or f"secret-7f3kq9wz{index}"
    vault = VaultLib().encrypt(yaml.safe_dump(secrets), VaultSecret(PASSWORD.encode()))
    for name in variants:
        (folder / name / "vault.yml").write_bytes(vault)
    (folder / "servers.csv").write_text("\n".join(rows))
    (folder / "key.pub").write_text(site["site"]["admins"][0]["ssh_keys"][0])
    (folder / "play.yml").write_text("- hosts: all\n")


def row(name: str, sizes: str, small: Result, large: Result, target: float) -> bool:
    """Print a row of the table, and return whether it misses the target."""
    small_s, large_s = min(small.cpu_seconds), min(large.cpu_seconds)
    ratios = large_s / small_s, large.peak_mb / small.peak_mb
    print(
        f"| {name} | {sizes} | {small_s:.3g} → {large_s:.3g} | {ratios[0]:.1f} |"
        f" {small.peak_mb:.0f} → {large.peak_mb:.0f} | {ratios[1]:.1f} | ≤ {target} |",
        flush=True,
    )
    return max(ratios) > target


def main(folder: Path, sizes: list[str], names: list[str], rounds: int) -> int:
    """Print the table, and return 1 if a figure misses its target."""
    (folder / "out").mkdir()
    (folder / "password").touch(0o600)
    (folder / "password").write_text(PASSWORD)
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    for variable in ("B2CT_VAULT_PASSWORD_FILE", "ANSIBLE_VAULT_PASSWORD_FILE"):
        os.environ[variable] = str(folder / "password")
    # Keep compiled modules, as an installation does.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

    def run(commands: list[str], rounds: int) -> list[Result]:
        cases = [Case(command, ("sh", "-c", f"{command} >/dev/null")) for command in commands]
        return measure(cases, folder / "out", rounds=rounds, before=lambda: None)

    print("| command | nodes/users | CPU s | ratio | peak MB | ratio | target |")
    print("|---|---|---|---|---|---|---|")
    start_up = run(["python -c 'import click'", "b2ct --help"], 5 * rounds)
    missed = row("import click → b2ct --help", "", *start_up, MAX_HELP_RATIO)
    # In another process, because a command's peak memory is never less than that of this one.
    with ProcessPoolExecutor(1) as pool:
        for size in set(sizes):
            pool.submit(write_inputs, folder / size, *map(int, size.split("/"))).result()
    for name in names:
        for pair in zip(sizes[::2], sizes[1::2], strict=True):
            results = run([f"cd {folder / size} && {COMMANDS[name]}" for size in pair], rounds)
            missed |= row(name, " → ".join(pair), *results, MAX_RATIO)
    return int(missed)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--sizes", nargs="+", default=SIZES)
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=COMMANDS)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="b2ct-bench-") as temporary:
        sys.exit(main(Path(temporary), options.sizes, options.only, options.rounds))
