#!/bin/sh
# Print why this user cannot use a file that another node has written; print nothing if it can.
# Usage: read_shared_file.sh FOLDER FILE WRITER      (the file contains its own name)

# NFS may have cached that the name did not exist; listing the directory refreshes that cache.
ls "$1/.." "$1" >/dev/null 2>&1
if ! grep -qsx "$2" "$1/$2"; then
    echo "does not see a file that $3 wrote there"
elif [ ! -O "$1/$2" ]; then
    echo "sees oneadmin's file as one of $(stat -c '%U (%u)' "$1/$2")"
elif [ ! -w "$1" ] || [ ! -w "$1/$2" ]; then
    echo "does not let oneadmin write there"
fi
