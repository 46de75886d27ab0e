"""b2ct's oned client, connected to the fake oned without ssh or HTTP."""

from xml.etree.ElementTree import fromstring

from b2ct.opennebula.oned import Oned, RefusedError


class DirectOned(Oned):
    """An oned client that calls the fake oned in-process, and advances its VMs before each call.

    Pass the fake oned in place of the client's relay.
    """

    def call(self, method, *arguments):
        """Advance the fake oned's VMs, then call a method as oneadmin and return its value.

        oned's response starts with a success flag, followed by the result or the error text.
        """
        self._relay.tick()
        response = fromstring(self._relay.call(method, ["oneadmin:correct-horse", *arguments]))
        succeeded, value = (field[0].text for field in response.findall(".//data/value")[:2])
        if succeeded != "1":
            raise RefusedError(value)
        return value
