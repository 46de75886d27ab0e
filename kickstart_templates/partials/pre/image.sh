# --- Verify the system image on the USB key -------------------------------------------------------
# Anaconda compares its checksum as well, but only when the disk has already been erased.
announce 'checking the system image on this USB key'
image_sum=$(sha256sum "$R$IMAGE") || :
[ "${image_sum%% *}" = "$IMAGE_SHA256" ] ||
    stop 'The system image on this USB key is damaged, or belongs to another USB key.' \
        'Write the USB key again, or use another one.'
