import pytest

from tests.opennebula.first_site import FOLDER
from tests.plain import Workstation


@pytest.fixture(scope="session")
def workstation() -> Workstation:
    return Workstation(FOLDER)
