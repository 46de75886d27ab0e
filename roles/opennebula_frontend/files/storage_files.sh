# Managed by b2ct. The program storage_step sends this file to a host, and calls one function.
# shellcheck shell=bash
#
# A copy is written to a staging folder beside its destination, synced, and then renamed. So a
# destination is always complete, and a copy that outlives its caller can damage nothing.
set -eu -o pipefail
shopt -s nullglob

fail() {
    echo "$*" >&2
    exit 1
}

# Lists a VM's folder without the hidden files, which the drivers create before any disk.
list() {
    [ ! -d "$1" ] || ls -- "$1"
}

clear_staging() {
    local destination=$1 staging
    for staging in "${destination%/*}/.b2ct-${destination##*/}".*; do
        # An interrupted replace_image leaves the image as a link into its staging folder.
        [[ $(readlink "$destination") == "${staging##*/}"/* ]] || rm -rf "$staging"
    done
}

new_staging() {
    local destination=$1
    clear_staging "$destination"
    mkdir -p "${destination%/*}"
    mktemp -d "${destination%/*}/.b2ct-${destination##*/}.XXXXXXXXXX"
}

# Removes a directory. Renames it first, because a half-removed directory would look like one that still has to be moved.
discard() {
    local folder=$1
    clear_staging "$folder"
    [ ! -e "$folder" ] || mv -T "$folder" "${folder%/*}/.b2ct-${folder##*/}.removed"
    [ ! -d "${folder%/*}" ] || sync "${folder%/*}"
    clear_staging "$folder"
}

# Prints how many KiB a copy may take. Oned and running VMs keep 2 %, up to 1 GiB.
usable_kib() {
    local total free reserve
    read -r total free < <(df -k --output=size,avail "$1" | tail -n 1)
    reserve=$((total / 50 < 1048576 ? total / 50 : 1048576))
    echo $((free - reserve))
}

require_room() {
    local staging=$1 needed=$2
    [ "$(usable_kib "$staging")" -ge "$needed" ] ||
        fail "not enough free space in ${staging%/*}. Free some, and try again"
}

# Prints the KiB that a folder takes, or a disk with its snapshots.
used() {
    du -skc "$1" "$1".sna[p] | tail -n 1 | cut -f 1
}

pack() {
    cd "${1%/*}"
    # The probes measure only a datastore with .monitor.
    tar --sparse -cf - "${1##*/}" "${1##*/}".sna[p] .monito[r]
}

unpack() {
    tar -C "$1" -xf -
    sync_folder "$1"
}

sync_folder() {
    find "$1" ! -type l -exec sync {} +
}

# Copies a folder, or a disk with its snapshots, into a staging folder of this host or another.
send() {
    local source=$1 staging=$2 target=${3:-}
    if [ -z "$target" ]; then
        pack "$source" | unpack "$staging"
    else
        pack "$source" | ssh -oBatchMode=yes -oServerAliveInterval=30 -- "$target" \
            "set -e; $(declare -f unpack sync_folder); unpack $(printf %q "$staging")"
    fi
}

install_folder() {
    local staging=$1 folder=$2
    [ ! -e "$staging/.monitor" ] || mv -f "$staging/.monitor" "${folder%/*}/"
    mv -T "$staging/${folder##*/}" "$folder"
    sync "${folder%/*}"
}

# Writes standard input, or a device, to a sparse file. Its size on disk is not known in advance, so free space is checked before each chunk.
dump() {
    local file=$1 size=$2 device=${3:-} written=0 blocks chunk
    [ -z "$device" ] || exec <"$device"
    while [ "$written" -lt "$size" ]; do
        require_room "${file%/*}" 128
        blocks=$(($(usable_kib "${file%/*}") / 128)) # half of the usable space
        chunk=$((blocks * 65536))
        chunk=$((chunk < size - written ? chunk : size - written))
        dd of="$file" bs=64k seek="$written" count="$chunk" status=none \
            iflag=fullblock,count_bytes oflag=seek_bytes conv=sparse
        written=$((written + chunk))
        [ "$(stat -c %s "$file")" = "$written" ] || fail "the volume was not read to its end"
    done
}

# Converts a qcow2 chain to a single file, the only kind of image that the ssh driver accepts.
flatten() {
    local disk=$1
    [ -L "$disk" ] || return 0
    qemu-img convert -f qcow2 -O qcow2 "$(realpath "$disk")" "$disk.flat"
    rm -r "$disk.snap"
    mv -T "$disk.flat" "$disk"
}

# Lets the files of a qcow2 chain find each other in their new folder. The driver qcow2 names them
# with that folder as a prefix, which a link inside it also resolves.
make_chain_relative() {
    local folder=$1 prefix=$2 file backing wanted
    find "$folder" -type l -xtype d -delete
    [ -z "$prefix" ] || ln -s . "$folder/${prefix%/}"
    for file in "$folder"/*; do
        [[ ${file##*/} =~ ^[0-9]+$ && -s $file ]] || continue
        backing=$(qemu-img info -f qcow2 "$file" | sed -n 's/^backing file: \([^ ]*\).*/\1/p')
        wanted=${backing:+$prefix${backing##*/}}
        [ "$backing" = "$wanted" ] || qemu-img rebase -u -f qcow2 -F qcow2 -b "$wanted" "$file"
    done
}

replace_link() {
    local staging=$1 content=$2 link=$3
    ln -s "$content" "$staging/link"
    mv -T "$staging/link" "$link"
    sync "${link%/*}"
}

# Replaces an image with a staged disk: a file, or a link to the top of a qcow2 chain in DISK.snap.
replace_image() {
    local disk=$1 image=$2 prefix=${3:-} staging=${1%/*} top=''
    if [ -L "$disk" ]; then
        top=$(basename "$(readlink "$disk")")
        [ -f "$disk.snap/$top" ] || fail "${disk##*/} does not lead into its folder of snapshots"
        make_chain_relative "$disk.snap" "$prefix"
    fi
    sync_folder "$staging"
    rm -f "$image.md5sum"
    if [ -n "$top" ]; then
        # Two folders cannot be swapped in one step.
        replace_link "$staging" "${staging##*/}/${disk##*/}.snap/$top" "$image"
    else
        mv -T "$disk" "$image"
        sync "${image%/*}"
    fi
    rm -rf "$image.snap"
    if [ -d "$disk.snap" ]; then
        cp -Rl --no-dereference "$disk.snap" "$image.snap"
        sync "$image.snap"
    fi
    [ -z "$top" ] || replace_link "$staging" "${image##*/}.snap/$top" "$image"
}

# Removes the disk before its snapshots, so that a retry cannot save a partial chain.
remove_disk() {
    rm -f "$1"
    rm -rf "$1.snap"
}

# Removes live copies of a disk. They have mktemp names, and are left behind if their script is killed.
remove_exports() {
    rm -f "$1".[[:alnum:]][[:alnum:]][[:alnum:]][[:alnum:]][[:alnum:]][[:alnum:]][[:alnum:]][[:alnum:]]
}

# Replaces a disk with a copy of a file. A persistent disk may be a link to its image.
replace_file() {
    local source=$1 disk staging
    disk=$(realpath -m "$2")
    staging=$(new_staging "$disk")
    if ! cp --sparse=always "$source" "$staging/disk"; then
        clear_staging "$disk"
        exit 1
    fi
    sync "$staging/disk"
    mv -T "$staging/disk" "$disk"
    clear_staging "$disk"
}

# Without the storage guard, reverting a snapshot replaces the link to a persistent image with a file. This saves that file to the image.
save_unlinked_disk() {
    local disk=$1 image=$2
    [[ -f $disk && ! -L $disk ]] || return 0
    [ -e "$image" ] || fail "$image is missing. Mount its datastore, and try again"
    replace_file "$disk" "$image"
    rm "$disk"
}

begins_with() {
    local disk=$1 image=$2
    cmp --bytes="$(stat -L -c %s "$image")" "$disk" "$image"
}

link_disk() {
    local device=$1 disk=$2
    mkdir -p "${disk%/*}"
    ln -sfn "$device" "$disk"
}

unlink_disk() {
    [ ! -L "$1" ] || rm "$1"
}

remove_link_and_empty_folder() {
    unlink_disk "$1"
    [ ! -d "${1%/*}" ] || rmdir --ignore-fail-on-non-empty "${1%/*}"
}

# Writes .host, by which a rebooted host finds the VMs whose volumes it must activate.
claim_folder() {
    [ ! -d "$1" ] || hostname -f >"$1/.host" || :
}

"$@"
