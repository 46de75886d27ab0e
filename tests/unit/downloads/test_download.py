"""Tests of the download client: interruptions, resuming, retries and refusals."""

from __future__ import annotations

import fcntl
import hashlib
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.downloads.download import Client, NotFoundError, Retries, discard, partial_path
from b2ct.errors import B2ctError
from tests.support.doubles.web_server import WebServer

pytestmark = pytest.mark.integration

BODY = bytes(range(251)) * 20000  # 5 MB: more than one block
BODY_SHA256 = hashlib.sha256(BODY).hexdigest()
NO_RETRY_CLIENT = Client(Retries(attempts=1, pause_s=0.0), timeout_s=60.0)


@pytest.fixture
def target(tmp_path: Path) -> Path:
    folder = tmp_path / "target"
    folder.mkdir()
    return folder / "medium.iso"


def download(client: Client, url: str, target: Path) -> tuple[str, bool]:
    """Download and rename a file as fetch does; return its SHA256 and whether it resumed."""
    with client.download(url, target) as result:
        assert hashlib.sha256(result.part.read_bytes()).hexdigest() == result.sha256
        assert result.part.stat().st_size == result.size
        result.part.replace(target)
        discard(result.part)
    return result.sha256, result.resumed


def files_beside(target: Path) -> list[str]:
    """Return the sorted names of all files in the folder of ``target``."""
    return sorted(path.name for path in target.parent.iterdir())


def leave_partial_download(web: WebServer, target: Path) -> None:
    """Leave the first 2 MB of the medium as an earlier run's partial file."""
    web.files["/m"].truncate = [2_000_000]
    with pytest.raises(B2ctError, match="cannot get"):
        download(NO_RETRY_CLIENT, web.url + "/m", target)
    assert partial_path(target).stat().st_size == 2_000_000
    assert not target.exists()
    web.asked.clear()


def test_complete_download_reports_progress_and_leaves_only_the_file(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY)
    progress_reports: list[tuple[str, int, int]] = []
    with client.download(
        web.url + "/m", target, lambda *step: progress_reports.append(step)
    ) as result:
        assert (result.sha256, result.resumed) == (BODY_SHA256, False)
        result.part.replace(target)
        discard(result.part)
    assert progress_reports[0] == ("downloading medium.iso", 0, len(BODY))
    assert progress_reports[-1] == ("downloading medium.iso", len(BODY), len(BODY))
    assert files_beside(target) == ["medium.iso"]


def test_truncated_response_is_resumed_in_the_same_run(
    web: WebServer, client: Client, target: Path
) -> None:
    """The server cuts off its first two responses, after 1 MB and after 1.5 MB."""
    web.put("/m", BODY, truncate=[1_000_000, 1_500_000])
    assert download(client, web.url + "/m", target) == (BODY_SHA256, True)
    assert [request.range for request in web.asked] == [None, "bytes=1000000-", "bytes=2500000-"]
    assert web.asked[1].if_range == web.files["/m"].tag


def test_next_run_resumes_partial_download(web: WebServer, client: Client, target: Path) -> None:
    web.put("/m", BODY)
    leave_partial_download(web, target)
    assert download(client, web.url + "/m", target) == (BODY_SHA256, True)
    assert [request.range for request in web.asked] == ["bytes=2000000-"]


def test_resume_uses_last_modified_when_there_is_no_etag(
    web: WebServer, client: Client, target: Path
) -> None:
    date = "Wed, 01 Jan 2025 00:00:00 GMT"
    web.put("/m", BODY, etag=None, last_modified=date)
    leave_partial_download(web, target)
    assert download(client, web.url + "/m", target) == (BODY_SHA256, True)
    assert (web.asked[0].range, web.asked[0].if_range) == ("bytes=2000000-", date)


@pytest.mark.parametrize("server_behaviour", ["ignores ranges", "has a new file"])
def test_full_response_to_range_request_restarts_download(
    web: WebServer, client: Client, target: Path, server_behaviour: str
) -> None:
    web.put("/m", b"x" * len(BODY) if server_behaviour == "has a new file" else BODY)
    leave_partial_download(web, target)
    web.put("/m", BODY, ignore_range=server_behaviour == "ignores ranges")
    assert download(client, web.url + "/m", target) == (BODY_SHA256, False)
    assert [request.range for request in web.asked] == ["bytes=2000000-"]


def test_partial_file_from_another_url_is_not_resumed(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY)
    leave_partial_download(web, target)
    web.put("/mirror/m", BODY)
    assert download(client, web.url + "/mirror/m", target) == (BODY_SHA256, False)
    assert web.asked[0].range is None


def test_download_restarts_if_remote_file_is_shorter_than_partial_file(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY)
    leave_partial_download(web, target)
    web.put("/m", BODY[:1000], etag=web.files["/m"].tag)
    assert download(client, web.url + "/m", target) == (
        hashlib.sha256(BODY[:1000]).hexdigest(),
        False,
    )


def test_download_restarts_if_server_sends_wrong_range(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY, shift_range=7)
    leave_partial_download(web, target)
    assert download(client, web.url + "/m", target) == (BODY_SHA256, False)


@pytest.mark.parametrize(
    "server_options", [{"etag": None}, {"etag": 'W/"weak"'}, {"accept_ranges": "none"}], ids=str
)
def test_partial_file_is_removed_if_server_does_not_support_resuming(
    web: WebServer, target: Path, server_options: dict[str, str | None]
) -> None:
    """Resuming needs ranges, and a strong ETag or a date to prove that the file is the same."""
    web.put("/m", BODY, truncate=[2_000_000], **server_options)
    with pytest.raises(B2ctError, match="cannot get"):
        download(NO_RETRY_CLIENT, web.url + "/m", target)
    assert files_beside(target) == []


def test_chunked_download_without_content_length_succeeds(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY, chunked=True)
    assert download(client, web.url + "/m", target) == (BODY_SHA256, False)


def test_status_429_500_and_503_are_retried(web: WebServer, client: Client, target: Path) -> None:
    web.put("/m", BODY, statuses=[503, 500])
    assert download(client, web.url + "/m", target) == (BODY_SHA256, False)
    web.put("/list", b"text", statuses=[429])
    assert client.get_small_file(web.url + "/list") == b"text"


def test_error_after_last_retry_names_the_http_status(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY, statuses=[503] * 9)
    with pytest.raises(B2ctError) as caught:
        download(client, web.url + "/m", target)
    assert caught.value.message.endswith("the server answers 503 Service Unavailable")
    assert len(web.asked) == 3
    assert files_beside(target) == []


@pytest.mark.parametrize("status", [404, 410])
def test_status_404_or_410_fails_without_retry(
    web: WebServer, client: Client, target: Path, status: int
) -> None:
    web.put("/m", BODY, statuses=[status])
    with pytest.raises(NotFoundError, match=rf"/m is not there \({status}\)"):
        download(client, web.url + "/m", target)
    assert len(web.asked) == 1


def test_status_403_is_reported_as_forbidden(web: WebServer, client: Client, target: Path) -> None:
    web.put("/m", BODY, statuses=[403])
    with pytest.raises(B2ctError, match="the server answers 403 Forbidden"):
        download(client, web.url + "/m", target)


def test_refused_connection_is_reported_with_proxy_hint(client: Client, target: Path) -> None:
    with pytest.raises(B2ctError) as caught:
        download(client, "http://127.0.0.1:9/m", target)
    assert "Connection refused" in caught.value.message
    assert "<" not in caught.value.message
    assert "https_proxy" in caught.value.hint


def test_redirects_are_followed_except_loops_and_file_urls(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/old", b"", redirect="/new")
    web.put("/new", b"", redirect=web.url + "/m")
    web.put("/m", BODY)
    assert download(client, web.url + "/old", target) == (BODY_SHA256, False)
    web.put("/loop", b"", redirect="/loop")
    with pytest.raises(B2ctError, match="more than 8 redirects"):
        client.get_small_file(web.url + "/loop")
    web.put("/away", b"", redirect="file:///etc/passwd")
    with pytest.raises(B2ctError, match="which is not on the web"):
        client.get_small_file(web.url + "/away")


def test_https_download_works_but_redirect_to_http_is_refused(
    tls_web: WebServer, web: WebServer, target: Path
) -> None:
    client = Client(Retries(attempts=1), timeout_s=60.0)
    tls_web.put("/m", BODY)
    tls_web.put("/moved", b"", redirect="/m")
    assert download(client, tls_web.url + "/moved", target) == (BODY_SHA256, False)
    tls_web.put("/down", b"", redirect=web.url + "/m")
    with pytest.raises(B2ctError, match=r"redirects from https to http://127.*: refused"):
        client.get_small_file(tls_web.url + "/down")
    assert web.asked == []


def test_untrusted_ca_is_reported_with_ssl_cert_file_hint(
    tls_web: WebServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SSL_CERT_FILE")
    tls_web.put("/m", BODY)
    with pytest.raises(B2ctError) as caught:
        Client().get_small_file(tls_web.url + "/m")
    assert caught.value.message.startswith("no trusted TLS connection to localhost:")
    assert "SSL_CERT_FILE" in caught.value.hint
    assert tls_web.asked == []


def test_download_is_refused_while_another_run_locks_partial_file(
    web: WebServer, client: Client, target: Path
) -> None:
    web.put("/m", BODY)
    with partial_path(target).open("a") as locked_part:
        fcntl.flock(locked_part, fcntl.LOCK_EX)
        with pytest.raises(B2ctError, match="by another run of b2ct"):
            download(client, web.url + "/m", target)
    assert web.asked == []


def test_lack_of_free_space_is_detected_before_downloading(
    web: WebServer, client: Client, target: Path
) -> None:
    """The server announces a Content-Length of 1 EiB."""
    web.put("/m", BODY, announce=1 << 60)
    with pytest.raises(B2ctError, match=r"MiB free, medium\.iso needs 1099511627776 MiB more"):
        download(client, web.url + "/m", target)
    assert files_beside(target) == []


def test_get_small_file_refuses_oversized_file(web: WebServer, client: Client) -> None:
    web.put("/key", BODY * 2)
    with pytest.raises(B2ctError, match="too large"):
        client.get_small_file(web.url + "/key")


SIZE_LIMITED_DOWNLOAD = """
import resource, sys
from pathlib import Path
from b2ct.downloads.download import Client
from b2ct.errors import B2ctError
resource.setrlimit(resource.RLIMIT_FSIZE, (3 << 20, 3 << 20))
try:
    with Client().download(sys.argv[1], Path(sys.argv[2])):
        pass
except B2ctError as error:
    print(error.message, error.hint, sep="|")
"""


def test_write_error_keeps_partial_file_for_resuming(
    web: WebServer, client: Client, target: Path
) -> None:
    """A file size limit of 3 MiB simulates a full disk."""
    web.put("/m", BODY)
    argv = [sys.executable, "-c", SIZE_LIMITED_DOWNLOAD, web.url + "/m", str(target)]
    result = subprocess.run(argv, capture_output=True, text=True, check=True)
    assert result.stdout.startswith(f"cannot write {partial_path(target)}: File too large|")
    assert partial_path(target).stat().st_size == 3 << 20
    web.asked.clear()
    assert download(client, web.url + "/m", target) == (BODY_SHA256, True)
    assert web.asked[0].range == f"bytes={3 << 20}-"
