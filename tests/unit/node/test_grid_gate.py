"""The grid gate's cache of issuer keys, and how it maps token claims to an account.

The ``grid`` scenario tests the gate with real tokens.
"""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from b2ct.shared.node.programs import grid_gate
from tests.support.ansible import role_settings


def test_issuer_keys_follow_a_rotation_and_survive_a_one_day_outage(monkeypatch):
    """An unknown key ID causes a new fetch, but at most once in ``RETRY_S``.

    ``state.keys = None`` simulates the outage, in which cached keys last for ``EXPIRY_S``.
    """
    state = SimpleNamespace(now=0, keys={"old": "first"}, fetches=0)
    monkeypatch.setattr(grid_gate, "time", SimpleNamespace(monotonic=lambda: state.now))
    issuer = grid_gate.Issuer("https://iam.example.org/", "")

    def fake_fetch():
        state.fetches += 1
        if state.keys:
            issuer._keys = state.keys
            issuer._fetched_at = state.now

    monkeypatch.setattr(issuer, "fetch", fake_fetch)
    assert issuer.key("old") == "first"
    state.keys = {"new": "second"}
    with pytest.raises(ValueError, match="key ID"):
        issuer.key("new")
    assert state.fetches == 1
    state.now += grid_gate.RETRY_S
    assert issuer.key("new") == "second"
    state.keys = None
    state.now += grid_gate.EXPIRY_S
    assert issuer.key("new") == "second"
    state.now += 1
    with pytest.raises(ConnectionError):
        issuer.key("new")


@pytest.mark.parametrize(
    "wrong_claim",
    [{"iss": "other"}, {"aud": "ce2"}, {"wlcg.groups": "/vo/guests"}, {"scope": "compute.created"}],
)
def test_account_matches_only_if_every_claim_matches_exactly(wrong_claim):
    account = {"issuer": "iam", "audience": "ce", "group": "/vo", "scope": "compute.create"}
    claims = {
        "iss": "iam",
        "aud": ["se", "ce"],
        "wlcg.groups": ["/vo"],
        "scope": "a compute.create",
    }
    assert grid_gate.has_required_claims(account, claims)
    assert not grid_gate.has_required_claims(account, claims | wrong_claim)


def test_a_ban_ignores_case_and_unreadable_bans_admit_nobody(monkeypatch, tmp_path):
    """The ban file is made unreadable by creating a directory in its place."""
    gate = grid_gate.Gate(role_settings.settings("grid/gate", grid_banned=[4711, "Eve"]), None)
    monkeypatch.setattr(gate, "_verified_claims", lambda subject: {"sub": subject})
    monkeypatch.setattr(grid_gate, "BAN_LIST_COPY", tmp_path / "listed")
    for subject in ("4711", "eVe"):
        with pytest.raises(ValueError, match="is banned"):
            gate.exchange(subject)
    (tmp_path / "listed").mkdir()
    with pytest.raises(IsADirectoryError):
        gate.exchange("pilot")


@pytest.mark.parametrize(
    ("scope", "admitted"),
    [
        ("", True),
        ("openid", True),
        ("storage.read:/", False),
        ("storage.read:/ compute.read", True),
    ],
)
def test_storage_only_token_of_a_group_member_cannot_submit_jobs(scope, admitted):
    """An account that matches by group refuses a token whose only scope is for storage.

    An account that asks for that very scope accepts it.
    """
    claims = {"iss": "iam", "aud": "ce", "wlcg.groups": ["/vo"], "scope": scope}
    assert grid_gate.has_required_claims({"group": "/vo"}, claims) == admitted
    assert grid_gate.has_required_claims({"scope": "storage.read:/"}, claims) == (
        "storage" in scope
    )
