# Make a new member of the system's mirror bootable, on Debian and Enterprise Linux.
# $NEW is that disk, $MEMBERS are all working members, and $ESP is the number of the EFI system partition.
# shellcheck shell=sh disable=SC2154 # set by the caller
set -eu
R=${B2CT_ROOT-}

# Add a UEFI boot entry for the new disk, and remove those of disks that are gone. The array has copied the loader.
update_uefi_entries() {
    for shim in "$R"/boot/efi/EFI/*/shimx64.efi; do break; done
    [ -e "$shim" ] || { echo 'there is no /boot/efi/EFI/*/shimx64.efi' && exit 1; }
    vendor=${shim%/*}
    vendor=${vendor##*/}
    efibootmgr --verbose | grep -iF "\\EFI\\$vendor\\shimx64.efi" |
        sed -n 's/^Boot\([0-9A-F]\{4\}\).*HD([0-9]*,GPT,\([0-9a-f-]*\),.*/\1 \2/p' | while read -r entry uuid; do
        [ -e "$R/dev/disk/by-partuuid/$uuid" ] || efibootmgr --quiet --bootnum "$entry" --delete-bootnum
    done
    uuid=$(sfdisk --part-uuid "/dev/$NEW" "$ESP")
    efibootmgr --verbose | grep -qi "$uuid" ||
        efibootmgr --quiet --create --disk "/dev/$NEW" --part "$ESP" --label "$vendor" --loader "\\EFI\\$vendor\\shimx64.efi"
}

# Install GRUB on the new disk.
install_bios_loader() {
    if command -v grub2-install >/dev/null; then
        grub2-install --target=i386-pc "/dev/$NEW"
        return
    fi
    grub-install --target=i386-pc "/dev/$NEW"
    # Debian's package writes each update to the disks of this list, and fails if one is missing.
    names=''
    for member in $MEMBERS; do
        for name in "$R"/dev/disk/by-id/* "$R"/dev/disk/by-path/* "$R/dev/$member"; do
            [ "$(readlink -f "$name")" != "$R/dev/$member" ] || break
        done
        names="$names${names:+, }$name"
    done
    echo "grub-pc grub-pc/install_devices multiselect $names" | debconf-set-selections
}

if [ -d "$R/sys/firmware/efi" ]; then update_uefi_entries; else install_bios_loader; fi
