# shellcheck shell=bash
# Managed by b2ct. The front-end makes some scripts of OpenNebula's KVM driver read this file first.
# Without the option, virsh leaves the console's password out, and the restored VM lacks it.
virsh() {
    case " $* " in
        *" save-image-dumpxml "* | *" snapshot-dumpxml "*) command virsh "$@" --security-info ;;
        *) command virsh "$@" ;;
    esac
}
