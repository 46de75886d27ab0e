"""Bans, quarantine and EC2 keep working with the data that each release stored in OpenNebula.

Each file in a release's ``calls`` folder lists the calls with which that release changed oned. They
were recorded on the ``Site`` of the feature's tests, and refer to its users and template by ID.
"""

from __future__ import annotations

import base64
import json

from b2ct.shared.node.bans import BanManager, Bans
from b2ct.shared.node.client import OneError
from b2ct.shared.node.programs.ec2 import account, launch
from tests.releases.stored import since, stored  # noqa: F401 - a fixture
from tests.support.node import ban_lists, ec2_images, quarantine
from tests.support.node import ec2_gateway as ec2
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned

__all__ = ["make_oned"]  # for pytest

# ruff: noqa: F811 - the fixture is imported


def replay_calls(client, file):
    """Send the XML-RPC calls recorded in a JSON file to oned, and assert that each succeeds."""
    for method, *arguments in json.loads(file.read_text()):
        succeeded, response, *_ = getattr(client.proxy, method)(client.login, *arguments)
        assert succeeded, response


@since("0.3.0")
def test_manual_ban_of_an_earlier_release_holds_until_it_is_lifted(stored, make_oned):
    """Replay the oned calls with which a release banned ada, with the reason "spam".

    Lifting the ban must also remove the prefix that it put before her TOKEN_PASSWORD.
    """
    with make_oned() as oned:
        site = ban_lists.BanListSite(oned)
        replay_calls(site, stored / "calls/ban.json")
        assert site.apply_ban_list(ban_lists.UNRELATED_ENTRIES) == [] and site.disabled == ["ada"]
        banned_user = site.node_client.info("one.user.info", site.users["ada"])
        assert Bans.read(site.node_client.info).note(banned_user).endswith("UTC spam")

        BanManager(site.node_client, OneError, print).lift(banned_user)
        unbanned_user = site.node_client.info("one.user.info", site.users["ada"])
        assert site.disabled == [] and not Bans.read(site.node_client.info).note(unbanned_user)
    token_path = "TEMPLATE/TOKEN_PASSWORD"
    assert (
        unbanned_user.findtext(token_path)
        == banned_user.findtext(token_path).partition("-banned-")[2]
    )


@since("0.4.0")
def test_list_ban_of_an_earlier_release_is_lifted_only_by_a_newer_list(stored, make_oned):
    """Replay the oned calls with which a release banned bob, from a list of ``listed_at``."""
    listed_at = ban_lists.NOW - 9
    with make_oned() as oned:
        site = ban_lists.BanListSite(oned)
        replay_calls(site, stored / "calls/ban-list.json")
        (problem,) = site.apply_ban_list(ban_lists.UNRELATED_ENTRIES, listed_at)
        assert "is not newer" in problem and site.disabled == ["bob"]
        assert (
            site.apply_ban_list(ban_lists.UNRELATED_ENTRIES, listed_at + 1) == []
            and site.disabled == []
        )


@since("0.4.0")
def test_quarantine_states_of_an_earlier_release_are_kept(stored, make_oned, monkeypatch):
    """VM 0 predates the quarantine, VM 1 has passed the check, and VM 2 is still blocked.

    ``free`` lists the released NICs, and ``held`` the blocked ones.
    """
    with make_oned() as oned:
        site = quarantine.QuarantineSite(oned, monkeypatch)
        for _ in range(3):
            site.start()
        replay_calls(site, stored / "calls/quarantine.json")
        site.now = 100 * quarantine.DAY  # the time at which the calls were recorded
        assert site.run_rounds() == []
    assert site.free == ["one-0-0", "one-1-0"]
    assert site.sent_to_host["node0"]["held"] == [["one-2-0", "10.0.0.4"]]


@since("0.4.0")
def test_ec2_keeps_key_pairs_tags_user_data_and_client_tokens(stored, make_oned, monkeypatch):
    """Replay the oned calls with which a release created a key pair and an instance.

    Repeating its request, with the same ClientToken, must return that instance.
    """
    for module in (account, launch):
        monkeypatch.setattr(module, "SETTLE_S", 0)
    request = ec2.SINGLE_INSTANCE | {
        "KeyName": "my key",
        "ClientToken": "first",
        "UserData": "hello",
    }
    tags = [{"Key": "Name", "Value": "old"}, {"Key": "added", "Value": "today"}]
    with make_oned() as oned, (site := ec2.Ec2Site(oned)).serving():
        replay_calls(Client(oned, f"ada:{ec2.PASSWORD}"), stored / "calls/ec2.json")
        api = site.boto()
        (key_pair,) = api.describe_key_pairs()["KeyPairs"]
        assert (key_pair["KeyName"], key_pair["Tags"]) == ("my key", tags[:1])

        (instance,) = api.run_instances(**request)["Instances"]
        assert len(site.vms) == 1 and instance["Tags"] == tags[:1]
        for key in ("ImageId", "InstanceType", "KeyName", "ClientToken"):
            assert instance[key] == request[key]
        instance_id = instance["InstanceId"]
        user_data = api.describe_instance_attribute(InstanceId=instance_id, Attribute="userData")[
            "UserData"
        ]
        assert base64.b64decode(user_data["Value"]) == b"hello"

        api.create_tags(Resources=[instance_id], Tags=tags[1:])
        (reservation,) = api.describe_instances()["Reservations"]
    assert reservation["Instances"][0]["Tags"] == tags


@since("0.5.0")
def test_stored_ec2_image_id_does_not_move_to_another_owners_image(stored, make_oned):
    """The admin's image ``debian`` is deleted. ada's of that name must get another AMI ID."""
    with make_oned() as oned, (site := ec2.Ec2Site(oned)).serving():
        ada = Client(oned, f"ada:{ec2.PASSWORD}")
        replay_calls(ada, stored / "calls/ec2.json")
        ec2_images.make_image(site, ada, "debian")
        oned.world.pool("image").pop("0")
        (image_id,) = ec2_images.image_owners(site, "debian")
    assert image_id != ec2.SINGLE_INSTANCE["ImageId"]
