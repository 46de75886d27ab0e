"""b2ct's oned client, connected to the fake oned without ssh or HTTP."""

from xml.etree.ElementTree import fromstring

from b2ct.opennebula.oned import Oned, RefusedError


class DirectOned(Oned):
    """An oned client that calls the fake oned in-process, and advances its VMs before each call."""

    def call(self, method, *arguments):
        self._relay.tick()
        response = fromstring(self._relay.call(method, ["oneadmin:correct-horse", *arguments]))
        succeeded, value = (field[0].text for field in response.findall(".//data/value")[:2])
        if succeeded != "1":
            raise RefusedError(value)
        return value
