"""The guard under load, and while oned cannot answer. benchmarks/guard.py measures its timing."""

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

from b2ct.shared.node.client import AUTHENTICATION, OneError, RefusedError
from b2ct.shared.node.client import Client as NodeClient
from b2ct.shared.node.programs.guard import templates
from b2ct.shared.node.programs.guard.calls import Call, write_call
from b2ct.shared.node.programs.guard.relay import MAX_CALL_BYTES
from b2ct.shared.opennebula.template import compose
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as of_oned
from tests.support.node.allow_list import filtered_arguments
from tests.support.node.filter_calls import running_filter
from tests.support.node.guard import ROOT, front, unguarded  # noqa: F401 - fixtures
from tests.support.opennebula.client import LOGIN

# ruff: noqa: F811 - the fixtures
pytestmark = pytest.mark.integration

ADA_LOGIN = "ada:ada-s-own"
BOB_LOGIN = "bob:bob-s-own"
LARGE_TEMPLATE = f'A="{"x" * (MAX_CALL_BYTES - 1000)}"'
MAX_MEMORY_MB = 200
INTERNAL_ERROR = 0x2000


def guard_peak_memory_mb(front):
    status = Path(f"/proc/{front.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def post(endpoint, body):
    """POST an XML-RPC body, and return the HTTP status and the message of the oned-style reply."""
    with contextlib.closing(http.client.HTTPConnection(urlsplit(endpoint).netloc)) as connection:
        connection.request("POST", "/RPC2", body)
        response = connection.getresponse()
        (result,), _ = xmlrpc.client.loads(response.read())
    return response.status, result[1]


def post_concurrently(count, endpoint, body):
    """POST the body from ``count`` clients at once, and return the set of distinct results."""
    with ThreadPoolExecutor(count) as clients:
        return set(clients.map(post, [endpoint] * count, [body] * count))


def test_large_calls_with_a_wrong_password_reach_neither_the_parser_nor_oned(front):
    """Low memory use shows that the 40 templates were not parsed.

    ``tripwire`` is a fault that oned would use up (``times`` 0) if a call reached it.
    """
    tripwire = Fault("one.template.allocate", "refuse")
    front.oned.faults.append(tripwire)
    body = write_call(Call("one.template.allocate", "ada:wrong", (LARGE_TEMPLATE,)))
    ((status, message),) = post_concurrently(40, front.filter, body)
    assert guard_peak_memory_mb(front) < MAX_MEMORY_MB
    assert status == 200
    assert message.startswith("[one.template.allocate] User couldn't be authenticated")
    assert tripwire.times == 1
    with pytest.raises(RefusedError) as refusal:
        NodeClient(front.filter, login="ada:wrong").call("one.template.allocate", LARGE_TEMPLATE)
    assert refusal.value.code == AUTHENTICATION


@pytest.mark.slow
def test_concurrent_large_calls_stay_within_the_memory_limit(front):
    # A single emoji makes Python store the whole string with four bytes per character.
    body = write_call(
        Call("one.user.update", ADA_LOGIN, (0, f'{LARGE_TEMPLATE}\nB="\U0001f600]]"', 1))
    )
    ((_, message),) = post_concurrently(12, front.filter, body)
    assert "the attribute B has ]]" in message
    assert guard_peak_memory_mb(front) < MAX_MEMORY_MB


@pytest.mark.parametrize("ampersand_count", [500_000, MAX_CALL_BYTES - 1000])
def test_call_that_grows_by_xml_escaping_stays_within_the_memory_limit(front, ampersand_count):
    value = "&" * ampersand_count + "x" * (MAX_CALL_BYTES - 1000 - ampersand_count) + "\U0001f600\\"
    body = write_call(Call("one.user.update", ADA_LOGIN, (0, "VALUE", 1)))
    post(front.filter, body.replace(b"VALUE", f'<![CDATA[A="{value}"]]>'.encode()))
    assert guard_peak_memory_mb(front) < MAX_MEMORY_MB


@pytest.mark.parametrize("login", ["", f"ada:{'x' * 100_000}"], ids=["none", "long"])
def test_large_call_with_missing_or_overlong_login_is_refused(front, login):
    body = write_call(Call("one.template.allocate", login, (f'A="{"x" * 100_000}"',)))
    assert "the credentials" in post(front.filter, body)[1]


@pytest.mark.slow
def test_stalled_uploads_do_not_block_other_large_calls(front):
    """60 clients withhold the last byte of a large call. One of them finishes at the end."""
    body = write_call(Call("one.user.update", ADA_LOGIN, (front.ada, LARGE_TEMPLATE, 1)))
    request = b"POST /RPC2 HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    address = "127.0.0.1", urlsplit(front.filter).port
    with contextlib.ExitStack() as stack:
        senders = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(60)]
        for sender in senders:
            sender.sendall(request[:-1])
        token = f"serveradmin:ada:{front.token('ada')}"
        for endpoint, login in ((front.filter, ADA_LOGIN), (front.guard, token)):
            client = NodeClient(endpoint, login=login, timeout=30)
            assert client.call("one.user.update", front.ada, LARGE_TEMPLATE, 1) == front.ada
        assert guard_peak_memory_mb(front) < MAX_MEMORY_MB
        senders[0].sendall(request[-1:])
        assert b"<boolean>1" in stack.enter_context(senders[0].makefile("rb")).read()


@pytest.mark.slow
def test_slow_readers_of_large_responses_stay_within_the_memory_limit(front):
    front.admin("one.user.update", front.ada, f'A="{"x" * 4_000_000}"', 1)
    body = write_call(Call("one.user.info", f"serveradmin:ada:{front.token('ada')}", (-1,)))
    request = b"POST /RPC2 HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    address = "127.0.0.1", urlsplit(front.guard).port
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(40)]
        for reader in readers:
            reader.sendall(request)
        assert {reader.recv(12)[-3:] for reader in readers} == {b"200"}
        assert guard_peak_memory_mb(front) < MAX_MEMORY_MB


def test_parsing_many_template_comments_needs_little_memory():
    text = "#\n" * 200_000 + "A=1"
    tracemalloc.start()
    try:
        assert templates.read(text) == [("A", "1")]
        assert tracemalloc.get_traced_memory()[1] < 5 * len(text)
    finally:
        tracemalloc.stop()


def test_systemd_memory_limit_exceeds_the_tested_peak_of_the_guard():
    unit = ROOT / "roles/opennebula_frontend/templates/etc/systemd/system/b2ct-guard.service.j2"
    assert int(re.search(r"(?m)^MemoryMax=(\d+)M$", unit.read_text())[1]) > MAX_MEMORY_MB


def test_oversized_call_is_refused_with_a_reason_and_logged(front):
    with pytest.raises(OneError, match="too large; nothing was changed"):
        NodeClient(front.filter, login=ADA_LOGIN).call("one.template.allocate", LARGE_TEMPLATE * 4)
    body = write_call(Call("one.template.allocate", ADA_LOGIN, (LARGE_TEMPLATE * 2,)))
    assert post(front.guard, body) == (413, "A call may have at most 4 MiB")
    assert f"refused a call of {len(body)} bytes" in (front.folder / "log").read_text()


def calls_needing_oned_lookup(front):
    """Return ``(lookup method, call)`` for calls that make the guard query oned first."""
    token = f"serveradmin:ada:{front.token('ada')}"
    return [
        ("one.acl.info", Call("one.vm.exec", LOGIN, (7, "id", ""))),
        ("one.acl.info", Call("one.group.update", LOGIN, (1, 'A="]]"', 1))),
        ("one.image.info", Call("one.marketapp.allocate", ADA_LOGIN, ("ORIGIN_ID=0", 100))),
        ("one.user.info", Call("one.user.passwd", ADA_LOGIN, (front.ada, "]]>"))),
        ("one.user.info", Call("one.system.version", token)),
        ("one.system.version", Call("one.template.allocate", ADA_LOGIN, (LARGE_TEMPLATE,))),
    ]


def test_calls_get_503_instead_of_a_refusal_while_oned_is_down(front):
    calls = [call for _, call in calls_needing_oned_lookup(front)] + [
        Call("one.vm.info", BOB_LOGIN, (1,))
    ]
    front.oned.stop()
    for call in calls:
        status, message = post(front.guard, write_call(call))
        assert status == 503 and "b2ct-guard cannot ask oned" in message, call.method
    assert "Traceback" not in (front.folder / "log").read_text()


@pytest.mark.parametrize("fault_kind", ["drop-before", "refuse"])
@pytest.mark.parametrize("case", range(6))
def test_failed_lookup_in_oned_gives_503_instead_of_a_refusal(front, fault_kind, case):
    """For each of the six calls, the guard must first query oned, and that query fails."""
    lookup_method, call = calls_needing_oned_lookup(front)[case]
    front.oned.faults.append(Fault(lookup_method, fault_kind, times=2, code=INTERNAL_ERROR))
    status, message = post(front.guard, write_call(call))
    assert status == 503 and "b2ct-guard cannot ask oned" in message


def test_missing_token_key_file_gives_503_instead_of_a_refusal(front):
    call = Call("one.system.version", f"serveradmin:ada:{front.token('ada')}")
    (front.folder / "sunstone_auth").unlink()
    assert post(front.guard, write_call(call))[0] == 503


def test_call_gets_502_if_oned_drops_the_connection():
    """The message must warn that oned may have carried out the call."""
    with socket.create_server(("127.0.0.1", 0)) as oned:

        def hang_up():
            with oned.accept()[0] as connection:
                connection.recv(1)

        threading.Thread(target=hang_up, daemon=True).start()
        with running_filter(f"http://127.0.0.1:{oned.getsockname()[1]}/RPC2") as port:
            body = write_call(Call("one.vm.action", ADA_LOGIN, ("hold", 1)))
            status, message = post(f"http://127.0.0.1:{port}", body)
    assert status == 502 and "may have" in message


@pytest.mark.parametrize("secret", ["swordfish", "swordfish\\"])
def test_first_20_template_characters_that_oned_logs_hold_no_secret(secret):
    rewritten = filtered_arguments("user.update", 1, compose({"K": secret}), 1)[1]
    assert "sw" not in rewritten[:20]
    assert dict(of_oned.parse(rewritten)) == {"K": secret}


def test_full_temporary_volume_fails_only_large_calls(front):
    """A 1 MiB file size limit on the guard's process simulates the full volume."""
    resource.prlimit(front.process.pid, resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
    status, message = post(
        front.filter, write_call(Call("one.template.allocate", ADA_LOGIN, (LARGE_TEMPLATE,)))
    )
    assert status == 503 and "cannot write to /var/tmp" in message
    assert front.authenticated_user(ADA_LOGIN) == "ada"
