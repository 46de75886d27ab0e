"""OpenNebula objects over oned's XML-RPC, for the modules ``b2ct.cloud.opennebula_*``.

The package needs only the standard library of Python 3.9: it runs on the front-end, where nothing
else is installed, and whose Python may be older than the controller's.
"""
