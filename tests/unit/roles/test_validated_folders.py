"""A file that nginx or firewalld rejects never replaces the working one."""

from __future__ import annotations

import json
import re
import socket
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.ansible.inventory import ROOT, ansible
from tests.support.debs import unpack, unpack_with_dependencies
from tests.support.waiting import until

WRITERS = [
    ("base/tasks/firewalld.yml", "zones/b2ct.xml"),
    ("grid/tasks/gate.yml", "b2ct-grid.conf"),
    ("monitoring/tasks/page.yml", "b2ct-status.conf"),
    ("opennebula_frontend/tasks/nginx.yml", "b2ct-opennebula.conf"),
    ("rocci/tasks/run.yml", "b2ct-rocci.conf"),
    ("wpad/tasks/serve.yml", "b2ct-wpad.conf"),
]


def template_arguments(tasks_file: str, name: str) -> dict[str, Any]:
    """Return the arguments of the task that writes the template ``name``."""
    for task in yaml.safe_load((ROOT / "roles" / tasks_file).read_text()):
        arguments = task.get("b2ct.cloud.template") or task.get("b2ct.cloud.config_file")
        if arguments and arguments["src"].endswith(f"{name}.j2"):
            return arguments
    raise AssertionError(f"no task of its own writes {name}")


@pytest.mark.parametrize(("tasks_file", "name"), WRITERS)
def test_each_file_is_validated_for_its_own_path(tasks_file: str, name: str) -> None:
    arguments = template_arguments(tasks_file, name)
    dest = arguments["dest"]
    expression = dest.strip("{} ") if dest.startswith("{{") else f"'{dest}'"
    assert arguments.get("validate") == f"{{{{ {expression} | b2ct.cloud.validation_for }}}}"


def test_no_role_has_another_file_for_nginx() -> None:
    templates = ROOT.glob("roles/*/templates/etc/nginx/conf.d/*.j2")
    assert {template.stem for template in templates} <= {name for _, name in WRITERS}


def run_task(
    arguments: dict[str, Any], variables: dict[str, Any], programs: Path, work: Path
) -> subprocess.CompletedProcess[str]:
    """Run a role's template task as this user, with the folder ``programs`` on the PATH."""
    del arguments["owner"], arguments["group"]
    play = {
        "hosts": "localhost",
        "gather_facts": False,
        "vars": variables,
        "environment": {"PATH": f"{programs}:/usr/bin:/bin"},
        "tasks": [{"ansible.builtin.template": arguments}],
    }
    (work / "play.yml").write_text(json.dumps([play]))
    return ansible("ansible-playbook", "play.yml", cwd=work)


@pytest.fixture(scope="module")
def nginx(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("nginx"), "nginx") / "usr/sbin/nginx"


@pytest.fixture
def nginx_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the folder of an nginx with a default server, which listens on a Unix socket."""
    work = tmp_path_factory.mktemp("www")
    folder = work / "nginx"
    (folder / "conf.d").mkdir(parents=True)
    (folder / "dangling").symlink_to("nowhere")
    temporary_paths = "".join(
        f"{kind}_temp_path {work};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (folder / "nginx.conf").write_text(
        f"pid {work}/pid; error_log stderr; daemon off; master_process off; events {{}}\n"
        f"http {{ access_log off; {temporary_paths} include {folder}/conf.d/*.conf; }}\n"
    )
    (folder / "conf.d/default.conf").write_text(
        f"server {{ listen unix:{work}/s default_server; return 200 default; }}\n"
    )
    (folder / "conf.d/b2ct-wpad.conf").write_text("# the working file\n")
    return folder


def configure_wpad(
    nginx: Path, folder: Path, **settings: object
) -> subprocess.CompletedProcess[str]:
    """Run the role's task with the role's template, whose server gets the Unix socket."""
    work = folder.parent
    arguments = template_arguments("wpad/tasks/serve.yml", "b2ct-wpad.conf")
    text = (ROOT / "roles/wpad/templates" / arguments["src"]).read_text()
    (work / "wpad.j2").write_text(re.sub(r"( +listen .*\n)+", f"listen unix:{work}/s;\n", text))
    variables = {
        "wpad_names": ["wpad"],
        "wpad_folder": str(work),
        "__wpad_type": "text/plain",
        "__wpad_snippet": f"{folder}/conf.d/b2ct-wpad.conf",
    }
    return run_task(arguments | {"src": "wpad.j2"}, variables | settings, nginx.parent, work)


def fetch_wpad(socket_file: Path, host: str) -> bytes:
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(socket_file))
        client.sendall(f"GET /wpad.dat HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
        with client.makefile("rb") as answer:
            return answer.read().partition(b"\r\n\r\n")[2]


@pytest.mark.slow
def test_nginx_keeps_its_working_file_and_its_error_is_shown(
    nginx: Path, nginx_folder: Path
) -> None:
    result = configure_wpad(nginx, nginx_folder, wpad_folder="/srv/two words")
    assert (nginx_folder / "conf.d/b2ct-wpad.conf").read_text() == "# the working file\n"
    assert result.returncode != 0
    assert re.search(r"invalid number of arguments in \W+root", result.stdout)


@pytest.mark.slow
def test_nginx_serves_wpad_under_a_long_domain(nginx: Path, nginx_folder: Path) -> None:
    name = "grid-wpad.cloud.experimental-physics.university.example.org"
    result = configure_wpad(nginx, nginx_folder, wpad_names=["wpad", name])
    assert result.returncode == 0, result.stdout
    work = nginx_folder.parent
    (work / "wpad.dat").write_text("proxies")
    (work / "pid").unlink()
    with subprocess.Popen([nginx, "-e", "stderr", "-c", nginx_folder / "nginx.conf"]) as server:
        try:
            until("nginx has started", (work / "pid").exists)
            answers = [fetch_wpad(work / "s", host) for host in ("wpad", name.upper(), "wpad2")]
        finally:
            server.terminate()
    assert answers == [b"proxies", b"proxies", b"default"]


@pytest.mark.slow
def test_firewalld_keeps_its_working_zone_and_its_error_is_shown(tmp_path: Path) -> None:
    """With a zone that it cannot read, firewalld would start with its stock configuration."""
    root = unpack_with_dependencies(tmp_path, "firewalld", "python3-firewall")
    program = tmp_path / "firewall-offline-cmd"
    program.write_text(
        f"#!/bin/sh\nPYTHONPATH={root}/usr/lib/python3/dist-packages exec unshare --map-root-user"
        f' {root}/usr/bin/{program.name} --default-config {root}/usr/lib/firewalld "$@"\n'
    )
    program.chmod(0o755)
    zone = root / "etc/firewalld/zones/b2ct.xml"

    def open_ports(ports: str) -> subprocess.CompletedProcess[str]:
        arguments = template_arguments("base/tasks/firewalld.yml", "zones/b2ct.xml")
        arguments["src"] = f"{ROOT}/roles/base/templates/{arguments['src']}"
        for key in ("dest", "validate"):
            arguments[key] = arguments[key].replace("/etc/", f"{root}/etc/")
        variables = {"__base_ssh_ports": [22], "__base_rules": [{"ports": [ports]}]}
        return run_task(arguments, variables, tmp_path, tmp_path)

    result = open_ports("80-90")
    assert result.returncode == 0, result.stdout
    result = open_ports("80:90")
    assert 'port="80-90"' in zone.read_text()
    assert result.returncode != 0
    assert "INVALID_PORT" in result.stdout
