"""The EC2 gateway, driven by boto3 and libcloud, against the oned mock."""

from __future__ import annotations

import base64
import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor
from email.message import Message
from types import SimpleNamespace
from urllib.parse import parse_qsl
from xml.etree import ElementTree

import pytest
import requests
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives import serialization
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from libcloud.compute.base import NodeSize
from libcloud.compute.drivers.ec2 import EucNodeDriver

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.node.client import LostError
from b2ct.shared.node.programs.ec2 import account, gateway, launch, signature, wire
from b2ct.shared.node.programs.ec2.catalogue import image_id
from b2ct.shared.node.programs.ec2.client import signed_query
from b2ct.shared.node.vms import ACTIVE, DONE, MAX_PENDING, POWEROFF
from tests.support.ansible import role_settings
from tests.support.doubles.oned import Fault, VmBehaviour
from tests.support.doubles.oned import attributes as attrs
from tests.support.node.ec2_gateway import PASSWORD, SECRETS, SINGLE_INSTANCE, Ec2Site
from tests.support.node.ec2_images import image_owners, make_image
from tests.support.node.filter_calls import running_filter
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.sites.site_texts import BASE, SSH_KEY
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def site(make_oned, monkeypatch):
    for module in (account, launch):
        monkeypatch.setattr(module, "SETTLE_S", 0)
    with make_oned() as oned, (gateway_site := Ec2Site(oned)).serving():
        yield gateway_site


@contextlib.contextmanager
def expect_ec2_error(code: str, status: int = 400):
    with pytest.raises(ClientError) as caught:
        yield
    response = caught.value.response
    assert (response["Error"]["Code"], response["ResponseMetadata"]["HTTPStatusCode"]) == (
        code,
        status,
    )


def run_instance(ec2, **more) -> str:
    """Launch an instance with the default request plus overrides, and return its ID."""
    return ec2.run_instances(**SINGLE_INSTANCE | more)["Instances"][0]["InstanceId"]


def instance_states(ec2, **request) -> dict[str, str]:
    """Return the state of each instance that DescribeInstances lists, by instance ID."""
    reservations = ec2.describe_instances(**request)["Reservations"]
    return {
        instance["InstanceId"]: instance["State"]["Name"]
        for reservation in reservations
        for instance in reservation["Instances"]
    }


def test_instance_gets_image_key_and_user_data_and_no_secret_is_logged(site, capfd):
    """The user data has a variable and a CDATA end, which must arrive unchanged.

    The instance type's template has a disk of 200 MiB, a context attribute ``OWN`` that must stay,
    and its own ``USER_DATA`` that must go.
    """
    ec2 = site.boto()
    user_data = '#!/bin/sh\necho "$USER[TOKEN_PASSWORD]" ]]> sesame'
    private_pem = ec2.create_key_pair(KeyName="my key")["KeyMaterial"]
    instance_id = run_instance(ec2, KeyName="my key", UserData=user_data)
    vm = site.wait_for_state(0, ACTIVE, 3)
    context = {element.tag: element.text for element in vm.find("TEMPLATE/CONTEXT")}
    public_key = serialization.load_pem_private_key(private_pem.encode(), None).public_key()
    assert serialization.load_ssh_public_key(context["SSH_PUBLIC_KEY"].encode()) == public_key
    assert base64.b64decode(context["USERDATA"]).decode() == user_data
    assert context["OWN"] == "kept" and "USER_DATA" not in context
    disk = vm.find("TEMPLATE/DISK")
    assert (disk.findtext("IMAGE"), disk.findtext("SIZE")) == ("debian", "200")
    assert vm.findtext("UNAME") == "ada"
    response = ec2.describe_instance_attribute(InstanceId=instance_id, Attribute="userData")
    assert response["UserData"]["Value"] == context["USERDATA"]
    assert capfd.readouterr() == ("ada: CreateKeyPair\nada: RunInstances\n", "")
    assert private_pem.splitlines()[1] not in str(site.oned.world.data)


def test_stop_start_and_terminate_work_and_are_idempotent(site):
    ec2 = site.boto()
    request = {"InstanceIds": [instance_id := run_instance(ec2)]}
    site.wait_for_state(0, ACTIVE, 3)
    ec2.reboot_instances(**request)
    for action, oned_state, ec2_state in (
        (ec2.stop_instances, (POWEROFF,), "stopped"),
        (ec2.start_instances, (ACTIVE, 3), "running"),
        (ec2.terminate_instances, (DONE,), "terminated"),
    ):
        action(**request)
        site.wait_for_state(0, *oned_state)
        action(**request)
        assert instance_states(ec2) == {instance_id: ec2_state}
    with expect_ec2_error("IncorrectInstanceState"):
        ec2.start_instances(**request)


def test_terminate_on_shutdown_instance_cannot_be_stopped_or_restarted(site):
    instance_id = run_instance(site.boto(), InstanceInitiatedShutdownBehavior="terminate")
    assert site.wait_for_state(0, ACTIVE, 3).findtext("USER_TEMPLATE/B2CT_EPHEMERAL") == "YES"
    with expect_ec2_error("UnsupportedOperation"):
        site.boto().stop_instances(InstanceIds=[instance_id])
    site("one.vm.action", "poweroff", 0)
    site.wait_for_state(0, POWEROFF)
    with expect_ec2_error("IncorrectInstanceState"):
        site.boto().start_instances(InstanceIds=[instance_id])
    site.boto().terminate_instances(InstanceIds=[instance_id])
    site.wait_for_state(0, DONE)


def test_tags_can_be_created_deleted_and_used_in_filters(site):
    ec2 = site.boto()
    tags = [{"Key": "Name", "Value": 'a "]]>" <é>'}]
    first_id = run_instance(ec2, TagSpecifications=[{"ResourceType": "instance", "Tags": tags}])
    second_id = run_instance(ec2)
    ec2.create_tags(Resources=[first_id, second_id], Tags=[{"Key": "k", "Value": "v"}])
    ec2.delete_tags(Resources=[first_id], Tags=[{"Key": "k"}])
    assert list(instance_states(ec2, Filters=[{"Name": "tag:k", "Values": ["v*"]}])) == [second_id]
    (remaining_tag,) = ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [first_id]}])[
        "Tags"
    ]
    assert remaining_tag["Value"] == tags[0]["Value"]
    with expect_ec2_error("InvalidParameterValue"):
        ec2.describe_instances(Filters=[{"Name": "colour", "Values": ["red"]}])


def test_key_pairs_are_private_to_each_user(site):
    ada = site.boto()
    bob = site.boto("bob")
    ada.import_key_pair(KeyName="k", PublicKeyMaterial=f"{SSH_KEY} $USER[X]".encode())
    assert ada.describe_key_pairs()["KeyPairs"][0]["PublicKey"] == SSH_KEY.removesuffix(" ada")
    with expect_ec2_error("InvalidKeyPair.Duplicate"):
        ada.create_key_pair(KeyName="k")
    with expect_ec2_error("InvalidKeyPair.NotFound"):
        run_instance(bob, KeyName="k")
    for client, keys_left in ((bob, 1), (ada, 0)):
        client.delete_key_pair(KeyName="k")
        assert len(ada.describe_key_pairs()["KeyPairs"]) == keys_left


def test_other_users_instance_is_not_found_even_with_full_permissions(site):
    ada = site.boto()
    instance_id = run_instance(site.boto("bob"))
    site("one.vm.chmod", 0, *[1] * 9)
    assert instance_states(ada) == {}
    for action in (ada.describe_instances, ada.terminate_instances, ada.stop_instances):
        with expect_ec2_error("InvalidInstanceID.NotFound"):
            action(InstanceIds=[instance_id])


def test_other_users_templates_are_not_offered_as_instance_types(site):
    """bob shares two templates. Only the admin's ``small``, with 64 MiB, is offered."""
    bob = Client(site.oned, f"bob:{PASSWORD}")
    for name in ("small", "bobs"):
        site.share("template", bob("one.template.allocate", f"NAME={name}\nCPU=1\nMEMORY=1"))
    (instance_type,) = site.boto().describe_instance_types()["InstanceTypes"]
    assert (instance_type["InstanceType"], instance_type["MemoryInfo"]["SizeInMiB"]) == (
        "small",
        64,
    )


def test_image_owner_in_site_yml_is_trusted_only_for_that_image(site, tmp_path):
    """site.yml names bob's image ``lab``, so ada sees it through EC2.

    She sees neither his image ``mine``, nor his template ``lab`` as an instance type.
    """
    opennebula_yaml = (
        "opennebula: {users: {ada: {}, bob: {}}, images: {lab: {existing: true, owner: bob}}}"
    )
    (tmp_path / "site.yml").write_text(f"{BASE}{opennebula_yaml}\nec2: {{users: [ada]}}\n")
    variables = inventory(load_site(tmp_path)).host_variables["control1"]
    trust_variables = {name: variables[name] for name in ("ec2_owners", "ec2_objects")}
    rendered = role_settings.settings("ec2", **trust_variables)
    site.server.gateway = gateway.Gateway(
        site.settings | {key: rendered[key] for key in ("owners", "objects")}
    )
    ada, bob = (Client(site.oned, f"{name}:{PASSWORD}") for name in ("ada", "bob"))
    for owner, name in ((bob, "lab"), (bob, "mine"), (ada, "mine")):
        make_image(site, owner, name)
    site.share("template", bob("one.template.allocate", "NAME=lab\nCPU=1\nMEMORY=1"))
    assert image_owners(site, "lab") == {image_id("lab"): "bob"}
    assert image_owners(site, "mine") == {image_id("mine"): "ada"}
    assert len(site.boto().describe_instance_types()["InstanceTypes"]) == 1


def test_an_image_id_outlives_a_rebuild_and_never_moves_to_another_owner(site):
    """ada deletes her image ``mine`` while the admin has one of the same name.

    Her AMI ID must not start the admin's image, even after a gateway restart. It returns when she
    creates the image again.
    """
    ada = Client(site.oned, f"ada:{PASSWORD}")
    ada_ami = image_id("mine")
    ada_image = make_image(site, ada, "mine")
    assert image_owners(site, "mine") == {ada_ami: "ada"}
    admin_image = make_image(site, site, "mine")
    site.oned.world.pool("image").pop(str(ada_image))
    site.server.gateway = gateway.Gateway(site.settings)
    with expect_ec2_error("InvalidAMIID.NotFound"):
        run_instance(site.boto(), ImageId=ada_ami)
    (admin_ami,) = image_owners(site, "mine")
    make_image(site, ada, "mine")
    assert image_owners(site, "mine") == {ada_ami: "ada", admin_ami: "oneadmin"}
    assert (
        site.boto().run_instances(**SINGLE_INSTANCE | {"ImageId": admin_ami})["Instances"][0][
            "ImageId"
        ]
        == admin_ami
    )
    assert site.vm(0).findtext("TEMPLATE/DISK/IMAGE_ID") == str(admin_image)


def test_instance_type_and_user_data_can_be_changed_while_stopped(site):
    site.share("template", site("one.template.allocate", "NAME=large\nCPU=1\nVCPU=2\nMEMORY=128"))
    ec2 = site.boto()
    user_data = b'#!/bin/sh\necho "$USER" ]]>'
    instance_id = run_instance(ec2)
    site.wait_for_state(0, ACTIVE, 3)
    with expect_ec2_error("IncorrectInstanceState"):
        ec2.modify_instance_attribute(InstanceId=instance_id, UserData={"Value": user_data})
    ec2.stop_instances(InstanceIds=[instance_id])
    site.wait_for_state(0, POWEROFF)
    ec2.modify_instance_attribute(InstanceId=instance_id, UserData={"Value": user_data})
    ec2.modify_instance_attribute(InstanceId=instance_id, Attribute="instanceType", Value="large")
    ec2.modify_instance_attribute(InstanceId=instance_id, DisableApiStop={"Value": False})
    with expect_ec2_error("UnsupportedOperation"):
        ec2.modify_instance_attribute(InstanceId=instance_id, DisableApiStop={"Value": True})
    with expect_ec2_error("InvalidParameterValue"):
        ec2.modify_instance_attribute(InstanceId=instance_id, InstanceType={"Value": "huge"})
    assert ec2.describe_instance_status()["InstanceStatuses"] == []
    ec2.start_instances(InstanceIds=[instance_id])
    template = site.wait_for_state(0, ACTIVE, 3).find("TEMPLATE")
    ec2.get_waiter("instance_status_ok").wait(
        InstanceIds=[instance_id], WaiterConfig={"MaxAttempts": 1}
    )
    assert [template.findtext(key) for key in ("CPU", "VCPU", "MEMORY")] == ["1", "2", "128"]
    context = [template.findtext(f"CONTEXT/{key}") for key in ("USERDATA", "USER_DATA", "OWN")]
    assert context == [*[base64.b64encode(user_data).decode()] * 2, "kept"]
    response = ec2.describe_instance_attribute(InstanceId=instance_id, Attribute="instanceType")
    assert response["InstanceType"]["Value"] == "large"


@pytest.mark.parametrize(("state", "lcm"), [(ACTIVE, 42), (ACTIVE, 36), (1, 0)])
def test_terminating_never_discards_a_persistent_disk(site, state, lcm):
    """The states are EPILOG_UNDEPLOY_FAILURE, BOOT_FAILURE and PENDING."""
    instance_ids = [run_instance(site.boto()), run_instance(site.boto())]
    for vm_id in range(2):
        site.wait_for_state(vm_id, ACTIVE, 3)
    attrs.get(site.vms[1]["machine"], "DISK")["SAVE"] = "YES"
    site.vms[1].update(state=state, lcm=lcm)
    changes_before = site.oned.changes()
    with expect_ec2_error("OperationNotPermitted"):
        site.boto().terminate_instances(InstanceIds=instance_ids)
    assert site.oned.changes() == changes_before


def test_unversioned_metadata_is_read_and_newer_format_is_not_overwritten(site):
    """The gateway keeps its metadata as base64 JSON in ``B2CT_EC2``, now in format 1.

    A key pair is an oned document, whose ID is the hexadecimal part of the key pair's ID.
    """

    def store_metadata(metadata: dict) -> None:
        encoded = base64.b64encode(json.dumps(metadata).encode()).decode()
        site("one.vm.update", 0, f'B2CT_EC2="{encoded}"', 1)

    ec2 = site.boto()
    instance_id = run_instance(ec2)
    metadata = json.loads(base64.b64decode(site.vm(0).findtext("USER_TEMPLATE/B2CT_EC2")))
    assert metadata["format"] == 1
    store_metadata({"tags": {"k": "v"}})
    assert list(instance_states(ec2, Filters=[{"Name": "tag:k", "Values": ["v"]}])) == [instance_id]
    store_metadata({"format": 2, "tags": {"k": "v"}})
    assert list(instance_states(ec2)) == [instance_id] and ec2.describe_tags()["Tags"] == []
    with expect_ec2_error("UnsupportedOperation"):
        ec2.create_tags(Resources=[instance_id], Tags=[{"Key": "a", "Value": "b"}])
    key_pair_id = ec2.import_key_pair(KeyName="k", PublicKeyMaterial=SSH_KEY.encode())["KeyPairId"]
    newer_metadata = base64.b64encode(b'{"format": 2}').decode()
    site("one.document.update", int(key_pair_id[4:], 16), f'B2CT_EC2="{newer_metadata}"', 1)
    with expect_ec2_error("UnsupportedOperation"):
        ec2.describe_key_pairs()


def test_old_botocore_model_only_omits_the_fields_that_it_lacks(
    site: Ec2Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The gateway builds responses from botocore's API model, which may be old on a node.

    OpenTofu needs disableApiStop, which came with botocore 1.26.7.
    """
    ec2 = site.boto()
    request = {"InstanceId": run_instance(ec2), "Attribute": "disableApiStop"}
    assert ec2.describe_instance_attribute(**request)["DisableApiStop"] == {"Value": False}
    model = wire.load_model.__wrapped__()  # bypass the cached model, which other tests share
    del model.operation_model("DescribeInstanceAttribute").output_shape.members["DisableApiStop"]
    monkeypatch.setattr(wire, "load_model", lambda: model)
    site.server.gateway = gateway.Gateway(site.settings)
    assert set(ec2.describe_instance_attribute(**request)) == {"InstanceId", "ResponseMetadata"}


def test_wrong_missing_or_expired_signature_is_refused(site, monkeypatch):
    for user in ("ada", "nobody"):
        with expect_ec2_error("AuthFailure", 401):
            site.boto(user, "wrong").describe_instances()
    unknown_user_query = signed_query(site.url, "nobody", "", "DescribeInstances")
    tampered_query = (
        signed_query(site.url, "ada", SECRETS["ada"], "DescribeImages") + "&Owner.1=self"
    )
    for body in (unknown_user_query, tampered_query, "Action=DescribeInstances"):
        assert requests.post(site.url, body, timeout=60).status_code == 401
    monkeypatch.setattr(gateway, "time", SimpleNamespace(time=lambda: time.time() + 1000))
    with expect_ec2_error("RequestExpired"):
        site.boto().describe_instances()


@pytest.mark.parametrize(
    "admin_call", [("one.user.enable", False), ("one.user.addgroup", 0), ("one.group.addadmin",)]
)
def test_a_banned_user_and_an_administrator_are_refused(site, admin_call):
    """ada is disabled, added to the group oneadmin (0), or made admin of the group 1.

    Only the two admin cases count as a problem of the gateway.
    """
    ada, (method, *value) = site.users["ada"], admin_call
    assert instance_states(site.boto()) == {}
    site(method, *([ada, *value] if value else [1, ada]))
    with expect_ec2_error("AuthFailure", 401):
        run_instance(site.boto())
    assert len(list(site.server.gateway.problems())) == (method != "one.user.enable")


@pytest.mark.parametrize(
    ("overrides", "code"),
    [
        ({"SecurityGroups": ["default"]}, "UnsupportedOperation"),
        ({"InstanceType": "m1.small"}, "InvalidParameterValue"),
        ({"ImageId": "ami-1"}, "InvalidAMIID.NotFound"),
        ({"UserData": "x" * 16385}, "InvalidParameterValue"),
        ({"UserData": "x" * 100_000}, "InvalidRequest"),
        ({"MinCount": 2}, "InvalidParameterValue"),
    ],
)
def test_unsupported_or_invalid_run_instances_request_creates_no_vm(site, overrides, code):
    with expect_ec2_error(code):
        run_instance(site.boto(), **overrides)
    assert site.vms == []


def test_unknown_action_is_refused_and_rate_limit_applies_per_user(site, monkeypatch):
    """The limit allows one request per user, and ada's unknown action uses hers up."""
    monkeypatch.setattr(account, "REQUESTS_PER_S", 0.001)
    monkeypatch.setattr(account, "MAX_BURST", 0.5)
    with expect_ec2_error("InvalidAction"):
        site.boto().describe_vpcs()
    with expect_ec2_error("RequestLimitExceeded", 503):
        site.boto().describe_images()
    assert instance_states(site.boto("bob")) == {}


def test_quota_allows_at_least_min_count_instances_or_none(site):
    """With a quota of two VMs, a request for exactly three is rolled back.

    A request for one to five gets two.
    """
    site("one.user.quota", site.users["ada"], "VM=[VMS=2]")
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    with expect_ec2_error("InstanceLimitExceeded"):
        run_instance(site.boto(), MinCount=3, MaxCount=3)
    assert {vm["state"] for vm in site.vms} == {DONE}
    assert len(site.boto().run_instances(**SINGLE_INSTANCE | {"MaxCount": 5})["Instances"]) == 2


def test_number_of_pending_instances_is_limited(site):
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    assert (
        len(site.boto().run_instances(**SINGLE_INSTANCE | {"MaxCount": 999})["Instances"])
        == MAX_PENDING
    )
    with expect_ec2_error("RequestLimitExceeded", 503):
        run_instance(site.boto())


@pytest.mark.parametrize("fault_kind", ["drop-before", "drop-after"])
def test_retry_after_a_lost_instantiate_call_creates_only_one_vm(site, fault_kind):
    site.oned.faults.append(Fault("one.template.instantiate", fault_kind))
    run_instance(site.boto(attempts=3))
    assert len(site.vms) == 1


def test_client_token_prevents_duplicates_when_oned_times_out(site, monkeypatch):
    """Retries fail with 503, also across restarts, until oned has run the timed-out call."""
    oned = site.server.gateway._accounts["ada"].oned
    real_exchange = oned.exchange

    def time_out_instantiate(method, *arguments):
        if method != "one.template.instantiate":
            return real_exchange(method, *arguments)
        delayed_calls.append(arguments)
        raise LostError("no answer") from TimeoutError()

    delayed_calls = []
    request = SINGLE_INSTANCE | {"ClientToken": "t", "MinCount": 2, "MaxCount": 2}
    monkeypatch.setattr(oned, "exchange", time_out_instantiate)
    for _ in range(2):
        with expect_ec2_error("Unavailable", 503):
            site.boto().run_instances(**request)
        site.server.gateway = gateway.Gateway(site.settings)
    (arguments,) = delayed_calls
    real_exchange("one.template.instantiate", *arguments)
    assert len(site.boto().run_instances(**request)["Instances"]) == len(site.vms) == 2


def test_client_token_holds_across_concurrency_restart_and_termination(site, monkeypatch):
    """One ClientToken gives one instance, even after that instance is terminated.

    Three more VMs and a page size of 2 make the restarted gateway search several pages for it.
    bob's equal token is separate.
    """
    ec2 = site.boto()
    with ThreadPoolExecutor(4) as pool:
        (instance_id,) = set(pool.map(lambda _: run_instance(ec2, ClientToken="t"), range(4)))
    site.oned.fate = lambda _: VmBehaviour(placed=None)
    site.wait_for_state(0, ACTIVE, 3)
    ec2.terminate_instances(
        InstanceIds=[instance_id, run_instance(ec2), run_instance(ec2), run_instance(ec2)]
    )
    site.wait_for_state(0, DONE)
    monkeypatch.setattr(launch, "_PAGE_SIZE", 2)
    site.server.gateway = gateway.Gateway(site.settings)
    assert run_instance(ec2, ClientToken="t") == instance_id
    with expect_ec2_error("IdempotentParameterMismatch"):
        run_instance(ec2, ClientToken="t", UserData="other")
    assert run_instance(site.boto("bob"), ClientToken="t") != instance_id and len(site.vms) == 5


@pytest.mark.parametrize("version", ["2", "4"])
def test_libcloud_can_create_list_and_destroy_a_node(site, version):
    """``version`` is the AWS signature version. The node's name tests URL encoding."""

    class Driver(EucNodeDriver):
        signature_version = version
        region_name = "one"

    driver = Driver("ada", SECRETS["ada"], False, "127.0.0.1", "/ec2/", site.port, "2016-11-15")
    image = next(candidate for candidate in driver.list_images() if candidate.name == "debian")
    size = NodeSize("small", "small", 0, 0, 0, 0, driver)
    created_node = driver.create_node("né +~*", size, image, ex_userdata="echo a+b")
    site.wait_for_state(0, ACTIVE, 3)
    (node,) = driver.list_nodes()
    assert (node.id, node.name, node.state) == (created_node.id, "né +~*", "running")
    assert driver.destroy_node(node)
    site.wait_for_state(0, DONE)


def test_instance_with_corrupt_ec2_metadata_is_still_listed(site):
    instance_ids = [run_instance(site.boto()) for _ in range(3)]
    for vm_id, corrupt_json in enumerate(
        (b"[" * 100_000, b'{"tags": [1], "type": {}}', b'{"key": "\\u0000"}')
    ):
        site("one.vm.update", vm_id, f'B2CT_EC2="{base64.b64encode(corrupt_json).decode()}"', 1)
    assert list(instance_states(site.boto())) == instance_ids


_FUZZ_NAMES = """ImageId InstanceType MinCount MaxCount KeyName UserData ClientToken InstanceId
InstanceId.1 InstanceId.x Filter.1.Name Filter.1.Value.1 Filter.1 Tag.0.Key Tag.0.Value Tag.1
ResourceId.1 Attribute
PublicKeyMaterial TagSpecification.1.Tag.1.Key TagSpecification.1.ResourceType DryRun Owner.1 Force
UserData.Value InstanceType.Value Value
Placement.AvailabilityZone KeyName.1 KeyPairId Timestamp . .. Filter.1.Name.."""
_FUZZ_VALUES = st.text(max_size=8) | st.sampled_from(
    [*map(str, SINGLE_INSTANCE.values()), "i-00000000", "i-fffffffffffffffff", "-1", "true", "tag:",
     "instance",
     "userData", "QQ==", "9" * 30, "0000-99-99T00:00:00Z", "]]>", "*?["]
)  # fmt: skip


@pytest.mark.slow
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], max_examples=300)
@given(
    action=st.sampled_from(sorted(gateway.ACTIONS)),
    values=st.dictionaries(st.sampled_from(_FUZZ_NAMES.split()), _FUZZ_VALUES, max_size=3),
    whole=st.booleans(),
    damage=st.just(b"") | st.just(b"") | st.binary(max_size=6),
)
def test_fuzzed_request_gets_a_valid_ec2_response_and_never_a_500(
    site, monkeypatch, action, values, whole, damage
):
    """``whole`` starts from a valid RunInstances request; ``damage`` precedes the body."""
    monkeypatch.setattr(account, "REQUESTS_PER_S", 1e6)
    parameters = dict(parse_qsl(signed_query("http://h/", "ada", "", action)))
    parameters |= {
        key: str(value) for key, value in SINGLE_INSTANCE.items() if whole and action[0] == "R"
    } | values
    parameters["Signature"] = signature.signature_v2(SECRETS["ada"], "POST", "h", "/", parameters)
    headers = Message()
    headers["Host"] = "h"
    body = damage + signature.canonical_query(parameters.items()).encode()
    status, response = site.server.gateway.answer("POST", "/", headers, body)
    code = ElementTree.fromstring(response).findtext("Errors/Error/Code")
    assert status != 500 and (status == 200) == (code is None), code


def test_an_instance_is_launched_and_changed_through_the_api_filter(make_oned):
    """The other tests reach the fake oned directly, but a site's gateway has the filter between."""
    with make_oned() as oned, running_filter(oned.endpoint) as port:
        site = Ec2Site(oned)
        site.settings["endpoint"] = f"http://127.0.0.1:{port}/RPC2"
        with site.serving():
            ec2 = site.boto()
            ec2.import_key_pair(KeyName="ada's <key>", PublicKeyMaterial=SSH_KEY.encode())
            answer = ec2.run_instances(**SINGLE_INSTANCE, KeyName="ada's <key>", UserData="[[a]]")
            instance = answer["Instances"][0]["InstanceId"]
            ec2.create_tags(Resources=[instance], Tags=[{"Key": "a]]", "Value": "]]>"}])

            def has_state(name):
                (reservation,) = ec2.describe_instances()["Reservations"]
                return reservation["Instances"][0]["State"]["Name"] == name

            until("it runs", lambda: has_state("running"))
            ec2.stop_instances(InstanceIds=[instance])
            until("it is off", lambda: has_state("stopped"))
            ec2.modify_instance_attribute(InstanceId=instance, UserData={"Value": b""})
            ec2.modify_instance_attribute(InstanceId=instance, InstanceType={"Value": "small"})
            ec2.terminate_instances(InstanceIds=[instance])
            until("it has ended", lambda: has_state("terminated"))
