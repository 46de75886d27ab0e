"""b2ct's client of oned, without ssh and HTTP."""

from xml.etree.ElementTree import fromstring

from b2ct.opennebula.oned import Oned, RefusedError


class Direct(Oned):
    """Has the double in place of its relay, and lets its machines go on at each call."""

    def call(self, method, *arguments):
        self._relay.tick()
        answer = fromstring(self._relay.call(method, ["oneadmin:correct-horse", *arguments]))
        good, value = (one[0].text for one in answer.findall(".//data/value")[:2])
        if good != "1":
            raise RefusedError(value)
        return value
