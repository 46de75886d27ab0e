# --- The kickstart of a single node has no dialog for other servers -------------------------------

prepare_unknown() {
    stop "This installer is only for $ONLY_NODE, so it has no questions for b2ct.ask=1." \
        'Restart without that argument. For other servers, build a USB key or ISO with --all.'
}
