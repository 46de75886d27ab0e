"""The guard under load, and while oned cannot answer. benchmarks/guard.py measures the times."""

from __future__ import annotations

import contextlib
import http.client
import re
import resource
import socket
import threading
import tracemalloc
import xmlrpc.client
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from b2ct.node.client import AUTHENTICATION, OneError, RefusedError
from b2ct.node.client import Client as NodeClient
from b2ct.node.programs.guard import templates
from b2ct.node.programs.guard.calls import Call, write_call
from b2ct.node.programs.guard.filtering import filter_call
from b2ct.node.programs.guard.relay import MAX_CALL_BYTES
from plugins.module_utils.opennebula.template import compose
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as of_oned
from tests.support.node.filter_calls import running_filter
from tests.support.node.guard import ROOT, front, unguarded  # noqa: F401 - fixtures
from tests.support.opennebula.client import LOGIN

# ruff: noqa: F811 - the fixtures
pytestmark = pytest.mark.integration

ADA = "ada:ada-s-own"
BOB = "bob:bob-s-own"
LARGE = f'A="{"x" * (MAX_CALL_BYTES - 1000)}"'
MOST_MB = 200
INTERNAL = 0x2000


def peak_mb(front):
    status = Path(f"/proc/{front.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def post(endpoint, body):
    """Return the status, and the message of an answer that has the form of oned's."""
    with contextlib.closing(http.client.HTTPConnection(urlsplit(endpoint).netloc)) as connection:
        connection.request("POST", "/RPC2", body)
        answer = connection.getresponse()
        (result,), _ = xmlrpc.client.loads(answer.read())
    return answer.status, result[1]


def together(count, endpoint, body):
    with ThreadPoolExecutor(count) as clients:
        return set(clients.map(post, [endpoint] * count, [body] * count))


def test_large_calls_with_a_wrong_password_reach_neither_the_parser_nor_oned(front):
    tripwire = Fault("one.template.allocate", "refuse")
    front.oned.faults.append(tripwire)
    body = write_call(Call("one.template.allocate", "ada:wrong", (LARGE,)))
    ((status, message),) = together(40, front.filter, body)
    assert peak_mb(front) < MOST_MB
    assert status == 200
    assert message.startswith("[one.template.allocate] User couldn't be authenticated")
    assert tripwire.times == 1
    with pytest.raises(RefusedError) as refusal:
        NodeClient(front.filter, login="ada:wrong").call("one.template.allocate", LARGE)
    assert refusal.value.code == AUTHENTICATION


@pytest.mark.slow
def test_large_calls_of_a_user_take_turns(front):
    # One such letter makes Python take four bytes for each.
    body = write_call(Call("one.user.update", ADA, (0, f'{LARGE}\nB="\U0001f600]]"', 1)))
    ((_, message),) = together(12, front.filter, body)
    assert "the attribute B has ]]" in message
    assert peak_mb(front) < MOST_MB


@pytest.mark.parametrize("marks", [500_000, MAX_CALL_BYTES - 1000])
def test_a_call_that_grows_when_it_is_escaped_stays_within_the_limit(front, marks):
    value = "&" * marks + "x" * (MAX_CALL_BYTES - 1000 - marks) + "\U0001f600\\"
    body = write_call(Call("one.user.update", ADA, (0, "VALUE", 1)))
    post(front.filter, body.replace(b"VALUE", f'<![CDATA[A="{value}"]]>'.encode()))
    assert peak_mb(front) < MOST_MB


@pytest.mark.parametrize("login", ["", f"ada:{'x' * 100_000}"], ids=["none", "long"])
def test_a_large_call_cannot_hide_its_login(front, login):
    body = write_call(Call("one.template.allocate", login, (f'A="{"x" * 100_000}"',)))
    assert "the credentials" in post(front.filter, body)[1]


@pytest.mark.slow
def test_slow_senders_keep_no_large_call_waiting(front):
    body = write_call(Call("one.user.update", ADA, (front.ada, LARGE, 1)))
    request = b"POST /RPC2 HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    address = "127.0.0.1", urlsplit(front.filter).port
    with contextlib.ExitStack() as stack:
        senders = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(60)]
        for sender in senders:
            sender.sendall(request[:-1])
        token = f"serveradmin:ada:{front.token('ada')}"
        for endpoint, login in ((front.filter, ADA), (front.guard, token)):
            client = NodeClient(endpoint, login=login, timeout=30)
            assert client.call("one.user.update", front.ada, LARGE, 1) == front.ada
        assert peak_mb(front) < MOST_MB
        senders[0].sendall(request[-1:])
        assert b"<boolean>1" in stack.enter_context(senders[0].makefile("rb")).read()


@pytest.mark.slow
def test_slow_readers_of_a_large_account_take_no_memory(front):
    front.admin("one.user.update", front.ada, f'A="{"x" * 4_000_000}"', 1)
    body = write_call(Call("one.user.info", f"serveradmin:ada:{front.token('ada')}", (-1,)))
    request = b"POST /RPC2 HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    address = "127.0.0.1", urlsplit(front.guard).port
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(40)]
        for reader in readers:
            reader.sendall(request)
        assert {reader.recv(12)[-3:] for reader in readers} == {b"200"}
        assert peak_mb(front) < MOST_MB


def test_comments_take_no_memory():
    text = "#\n" * 200_000 + "A=1"
    tracemalloc.start()
    try:
        assert templates.read(text) == [("A", "1")]
        assert tracemalloc.get_traced_memory()[1] < 5 * len(text)
    finally:
        tracemalloc.stop()


def test_the_unit_has_a_memory_limit_above_the_guard_s_need():
    unit = ROOT / "roles/opennebula_frontend/templates/etc/systemd/system/b2ct-guard.service.j2"
    assert int(re.search(r"(?m)^MemoryMax=(\d+)M$", unit.read_text())[1]) > MOST_MB


def test_the_sender_of_too_much_hears_why(front):
    with pytest.raises(OneError, match="too large; nothing was changed"):
        NodeClient(front.filter, login=ADA).call("one.template.allocate", LARGE * 4)
    body = write_call(Call("one.template.allocate", ADA, (LARGE * 2,)))
    assert post(front.guard, body) == (413, "A call may have at most 4 MiB")
    assert f"refused a call of {len(body)} bytes" in (front.folder / "log").read_text()


def calls_with_a_question(front):
    """Return calls about which the guard asks oned first, by the method of that question."""
    token = f"serveradmin:ada:{front.token('ada')}"
    return [
        ("one.acl.info", Call("one.vm.exec", LOGIN, (7, "id", ""))),
        ("one.acl.info", Call("one.group.update", LOGIN, (1, 'A="]]"', 1))),
        ("one.image.info", Call("one.marketapp.allocate", ADA, ("ORIGIN_ID=0", 100))),
        ("one.user.info", Call("one.user.passwd", ADA, (front.ada, "]]>"))),
        ("one.user.info", Call("one.system.version", token)),
        ("one.system.version", Call("one.template.allocate", ADA, (LARGE,))),
    ]


def test_without_oned_no_caller_is_blamed(front):
    calls = [call for _, call in calls_with_a_question(front)] + [Call("one.vm.info", BOB, (1,))]
    front.oned.stop()
    for call in calls:
        status, message = post(front.guard, write_call(call))
        assert status == 503 and "b2ct-guard cannot ask oned" in message, call.method
    assert "Traceback" not in (front.folder / "log").read_text()


@pytest.mark.parametrize("kind", ["drop-before", "refuse"])
@pytest.mark.parametrize("case", range(6))
def test_a_question_that_fails_is_not_taken_for_a_no(front, kind, case):
    question, call = calls_with_a_question(front)[case]
    front.oned.faults.append(Fault(question, kind, times=2, code=INTERNAL))
    status, message = post(front.guard, write_call(call))
    assert status == 503 and "b2ct-guard cannot ask oned" in message


def test_a_token_that_cannot_be_opened_is_not_called_wrong(front):
    call = Call("one.system.version", f"serveradmin:ada:{front.token('ada')}")
    (front.folder / "sunstone_auth").unlink()
    assert post(front.guard, write_call(call))[0] == 503


def test_a_call_during_which_oned_ends_gets_an_answer():
    with socket.create_server(("127.0.0.1", 0)) as oned:

        def hang_up():
            with oned.accept()[0] as connection:
                connection.recv(1)

        threading.Thread(target=hang_up, daemon=True).start()
        with running_filter(f"http://127.0.0.1:{oned.getsockname()[1]}/RPC2") as port:
            body = write_call(Call("one.vm.action", ADA, ("hold", 1)))
            status, message = post(f"http://127.0.0.1:{port}", body)
    assert status == 502 and "may have" in message


@pytest.mark.parametrize("secret", ["swordfish", "swordfish\\"])
def test_the_start_of_a_template_that_oned_logs_has_no_value(secret):
    call = Call("one.user.update", ADA, (1, compose({"K": secret}), 1))
    written = filter_call(call, str).arguments[1]
    assert "sw" not in written[:20]
    assert dict(of_oned.parse(written)) == {"K": secret}


def test_a_full_volume_stops_only_large_calls(front):
    resource.prlimit(front.process.pid, resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
    status, message = post(front.filter, write_call(Call("one.template.allocate", ADA, (LARGE,))))
    assert status == 503 and "cannot write to /var/tmp" in message
    assert front.authenticated_user(ADA) == "ada"
