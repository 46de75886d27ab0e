#!/bin/sh
# Mount folders whose server may have started later than this node.
# Usage: power.sh start FOLDER...
shift
for folder; do
    start "$(systemd-escape --path --suffix=mount "$folder")" || { echo "$folder is not mounted: is its server on?"; exit 1; }
done
