# --- Write the files of this installation ---------------------------------------------------------
# These are the kickstart fragments that the main text includes, and files for the installed system below
# root/. In all of them @{NAME} is a placeholder for a value of this server, and a line that begins with
# @WORD is kept only after `keep WORD`. @<NIC.TAG> is a VLAN's device: NIC.TAG, or vlanTAG if that is longer
# than the kernel's 15 characters.

# fill_in NAME VALUE: set the value of the placeholder @{NAME}.
fill_in() {
    printf 's|@{%s}|%s|g\n' "$1" "$(printf '%s' "$2" | sed 's/[|&\\]/\\&/g')" >>"$W/names.sed"
}

# keep WORD: keep the lines that begin with @WORD.
keep() {
    printf 's/^@%s //\n' "$1" >>"$W/keep.sed"
}

# put NAME LINE...: write a file below $W, with the values of its placeholders.
put() {
    {
        cat "$W/keep.sed"
        printf '%s\n' '/^@[a-z][a-z0-9_:]* /d'
        cat "$W/names.sed"
        printf '%s\n' 's/@<\([^>]\{1,15\}\)>/\1/g' 's/@<[^>]*\.\([0-9]*\)>/vlan\1/g'
    } >"$W/put.sed"
    put_name=$W/$(printf '%s\n' "$1" | sed -f "$W/put.sed")
    shift
    mkdir -p "${put_name%/*}"
    printf '%s\n' "$@" | sed -f "$W/put.sed" >"$put_name" ||
        stop "$put_name could not be written: memory is full."
    if grep '@{' "$put_name" >/dev/null; then
        stop "$put_name has a placeholder without a value: please report this." "$(grep '@{' "$put_name")"
    fi
}

# put_file MODE PATH LINE...: write a file for the installed system.
put_file() {
    put_mode=$1
    put_path=$2
    shift 2
    put "root$put_path" "$@"
    printf '%s %s\n' "$put_mode" "${put_name#"$W/root"}" >>"$W/files"
}

# Set $kickstart_sha256 to the SHA-256 of the kickstart that the installer has read, and $kickstart_short to
# its first 16 digits.
hash_kickstart() {
    kickstart_sha256=unknown
    for kickstart in "$R/run/install/ks.cfg" "$R/tmp/ks.cfg"; do
        if [ -f "$kickstart" ]; then
            kickstart_sha256=$(sha256sum "$kickstart" | cut -d' ' -f1)
            break
        fi
    done
    kickstart_short=$(printf '%s' "$kickstart_sha256" | cut -c1-16)
}

# Set the placeholders for the disk and the kickstart's hash, and select the lines for UEFI or BIOS.
fill_in_server() {
    find_disk_name
    fill_in disk "$disk_name"
    fill_in kickstart_sha256 "$kickstart_sha256"
    fill_in kickstart_short "$kickstart_short"
    if [ -d "$R/sys/firmware/efi" ]; then keep efi; else keep bios; fi
}
