"""Tests of iSCSI logins to the targets that each portal offers, with a fake iscsiadm."""

from __future__ import annotations

from unittest import mock

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.san import SanError
from ansible_collections.b2ct.cloud.plugins.module_utils.san_iscsi import IscsiLogin, missing_logins
from ansible_collections.b2ct.cloud.plugins.modules import san_iscsi

PORTALS = ["192.0.2.1", "192.0.2.11"]
TARGETS = ["iqn.2001-04.org.example:a", "iqn.2001-04.org.example:b"]
ONE_TARGET_PER_PORTAL = [
    f"{portal}:3260,1 {target}" for portal, target in zip(PORTALS, TARGETS, strict=True)
]
ALL_PAIRS = [f"{portal}:3260,1 {target}" for portal in PORTALS for target in TARGETS]


def fake_iscsiadm(offered, sessions=(), down=()):
    """Return a fake command runner that answers session and discovery queries.

    As on most arrays, each portal also lists the targets of the other portals. Discovery times out
    on the portals in ``down``.
    """

    def run(*argv):
        if "session" in argv:
            return 0, "".join(f"tcp: [1] {line} (non-flash)\n" for line in sessions), ""
        assert argv[-2:] == ("--op", "nonpersistent")
        return (4, "", "timed out") if set(argv) & set(down) else (0, "\n".join(offered), "")

    return run


def test_each_portal_needs_login_only_to_its_own_target():
    """``fake_iscsiadm`` takes the offered targets, the open sessions and the dead portals.

    Once the sessions exist, no login is missing, even if discovery fails on a portal.
    """
    assert missing_logins(fake_iscsiadm(ONE_TARGET_PER_PORTAL), PORTALS, TARGETS) == [
        *map(IscsiLogin, PORTALS, TARGETS)
    ]
    assert (
        missing_logins(
            fake_iscsiadm(ONE_TARGET_PER_PORTAL, ONE_TARGET_PER_PORTAL), PORTALS, TARGETS
        )
        == []
    )
    assert (
        missing_logins(
            fake_iscsiadm(ONE_TARGET_PER_PORTAL, ONE_TARGET_PER_PORTAL, PORTALS[:1]),
            PORTALS,
            TARGETS,
        )
        == []
    )


def test_every_offered_portal_target_pair_needs_a_login():
    assert len(missing_logins(fake_iscsiadm(ALL_PAIRS), PORTALS, TARGETS)) == 4
    lost_session = fake_iscsiadm(ALL_PAIRS, ALL_PAIRS[1:])
    assert missing_logins(lost_session, PORTALS, TARGETS) == [IscsiLogin(PORTALS[0], TARGETS[0])]


@pytest.mark.parametrize(
    ("portal", "listed_as"),
    [
        ("192.0.2.1:3261", "192.0.2.1:3261"),
        ("[2001:db8:0::1]", "[2001:db8::1]:3260"),
        ("[2001:db8::1]:3261", "[2001:db8::1]:3261"),
        ("localhost", "127.0.0.1:3260"),
    ],
)
def test_portal_matches_iscsiadm_output_in_any_address_notation(portal, listed_as):
    offered = [f"{listed_as},1 {TARGETS[0]}"]
    assert missing_logins(fake_iscsiadm(offered), [portal], TARGETS[:1]) == [
        IscsiLogin(portal, TARGETS[0])
    ]
    assert missing_logins(fake_iscsiadm(offered, offered), [portal], TARGETS[:1]) == []


@pytest.mark.parametrize(
    ("run", "targets", "message"),
    [
        (fake_iscsiadm(ONE_TARGET_PER_PORTAL), [*TARGETS, "iqn.typo"], "no portal offers iqn.typo"),
        (
            fake_iscsiadm(ONE_TARGET_PER_PORTAL),
            TARGETS[:1],
            f"192.0.2.11 offers none of the .*, but {TARGETS[1]}",
        ),
        (
            fake_iscsiadm(ONE_TARGET_PER_PORTAL, down=PORTALS[1:]),
            TARGETS,
            "192.0.2.11 lists no targets: timed out",
        ),
    ],
)
def test_a_portal_or_target_without_any_login_is_refused(run, targets, message):
    with pytest.raises(SanError, match=message):
        missing_logins(run, PORTALS, targets)


@pytest.mark.parametrize(
    ("sessions", "check_mode", "login_indexes"),
    [
        ([], False, [0, 1]),
        (ONE_TARGET_PER_PORTAL[:1], False, [1]),
        (ONE_TARGET_PER_PORTAL, False, []),
        ([], True, []),
    ],
)
def test_module_logs_in_only_to_offered_targets_without_session(
    monkeypatch, sessions, check_mode, login_indexes
):
    """``login_indexes`` are the (portal, target) pairs for which a login is expected."""
    module = mock.Mock(params={"portals": PORTALS, "targets": TARGETS}, check_mode=check_mode)
    monkeypatch.setattr(san_iscsi, "AnsibleModule", lambda **_: module)
    monkeypatch.setattr(san_iscsi, "run", fake_iscsiadm(ONE_TARGET_PER_PORTAL, sessions))
    san_iscsi.main()
    commands = [
        f"discovery --type sendtargets --portal {PORTALS[index]}" for index in login_indexes
    ]
    for index in login_indexes:
        commands.append(f"node --targetname {TARGETS[index]} --portal {PORTALS[index]} --login")
    assert module.run_command.call_args_list == [
        mock.call(["iscsiadm", "--mode", *command.split()], check_rc=True) for command in commands
    ]
    assert module.exit_json.call_args.kwargs["changed"] == (sessions != ONE_TARGET_PER_PORTAL)
