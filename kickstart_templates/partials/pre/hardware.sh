# --- Hardware that would fail the precheck, or not boot; a wrong clock ---------------------------

# Stop unless the server has what its roles need: $NEED_MEMORY_MB and $NEED_VIRTUALIZATION. It is measured as
# b2ct deploy's precheck does. A kernel argument overrides each, like the precheck's variable of that name.
check_hardware() {
    kernel_argument b2ct.precheck_memory_mb
    case $value in *[!0-9]*) stop "The kernel argument b2ct.precheck_memory_mb=$value is not a number of MiB." ;; esac
    least_mb=${value:-$NEED_MEMORY_MB}
    memory_kb=$(sed -n 's/^MemTotal: *\([0-9]*\) kB/\1/p' "$R/proc/meminfo" 2>/dev/null)
    set --
    if [ -n "$memory_kb" ] && [ $((memory_kb / 1024)) -lt "$least_mb" ]; then
        set -- "This server has $((memory_kb / 1024)) MiB of memory, $least_mb MiB are needed." \
            'Add memory, or give the server another role. To install it anyway: precheck_memory_mb: 0'
    fi
    kernel_argument b2ct.precheck_virtualization
    case ${value:-$NEED_VIRTUALIZATION} in
    false | no | 0) ;;
    *)
        has_virtualization || set -- "$@" 'The CPU of this server does not support virtualization (neither vmx nor svm).' \
            'Switch on VT-x or AMD-V in the firmware setup; for a VM, nested virtualization on its host.' \
            'To install it anyway: precheck_virtualization: false'
        ;;
    esac
    [ $# -eq 0 ] || stop "$@" \
        'Such a variable belongs in an unencrypted file of host_vars or group_vars; then rebuild the USB key or ISO.' \
        'For one installation, boot with the kernel argument b2ct.VARIABLE=VALUE.'
}

# Whether the CPU has VT-x or AMD-V. It is assumed to if its flags cannot be read.
has_virtualization() {
    cpu_flags=$(sed -n '/^flags/{p;q;}' "$R/proc/cpuinfo" 2>/dev/null)
    [ -z "$cpu_flags" ] || has_word "$cpu_flags" vmx || has_word "$cpu_flags" svm
}

# check_boot_disks NAME...: stop unless the firmware can boot from each of these disks.
check_boot_disks() {
    [ ! -d "$R/sys/firmware/efi" ] || return 0
    for boot_disk; do
        read_value "$R/sys/block/$boot_disk/queue/logical_block_size"
        [ "${value:-512}" -eq 512 ] ||
            stop "Disk $boot_disk has sectors of $value bytes, and this server has started with BIOS, which cannot boot from it." \
                'Switch the server to UEFI, format the disk with sectors of 512 bytes, or choose another disk.'
    done
}

# is_date_error TEXT: whether this output of curl or wget says that a certificate is expired or not yet valid.
is_date_error() {
    case $1 in *'not yet valid'* | *'not yet been activated'* | *'certificate has expired'*) return 0 ;; esac
    return 1
}

clock_advice() {
    echo "This server's clock shows $(date -u '+%Y-%m-%d %H:%M') UTC. If that is wrong, set it in the firmware setup or the BMC."
}
