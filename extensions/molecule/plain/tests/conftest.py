import pytest

from tests.opennebula.first_site import FOLDER
from tests.support.ansible.plain import Workstation


@pytest.fixture(scope="session")
def workstation() -> Workstation:
    return Workstation(FOLDER)
