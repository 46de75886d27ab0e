#!/bin/bash
# The far end of b2ct verify's trial of a tunnel: say whether the caller's ssh port is closed from here,
# and send back what it sends.
if timeout 5 bash -c ": </dev/tcp/$REMOTE_ADDR/22" 2>/dev/null; then echo open; else echo closed; fi
exec cat
