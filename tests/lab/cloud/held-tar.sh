#!/bin/sh
# Stands before tar in a host's PATH. It delays the unpacking of a stream until it is removed.
case "$*" in
*"-xf -"*)
    touch /tmp/tar-is-held
    while [ -e "$0" ]; do
        sleep 2
    done
    ;;
esac
exec /usr/bin/tar "$@"
