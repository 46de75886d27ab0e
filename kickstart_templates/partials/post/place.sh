# Runs in the installer, outside of the new system: copy the files that %pre wrote for this node, create
# the volumes without a file system, and tag the volume groups with the site's name.
# R is the root directory (empty on a real server), W the working directory, T the new system's root.
R=${B2CT_ROOT-}
W=$R/tmp/b2ct

fail() {
    failure=$*
    echo "b2ct: $failure" >&2
    exit 1
}

T=''
for target in "${ANA_INSTALL_PATH-}" "$R/mnt/sysroot" "$R/mnt/sysimage"; do
    if [ -z "$T" ] && [ -n "$target" ] && [ -d "$target/etc" ]; then T=$target; fi
done
[ -n "$T" ] || fail 'the new system is mounted neither on /mnt/sysroot nor on /mnt/sysimage'

# Remove the installer's network configuration: ours has all networks of the node.
rm -f "$T"/etc/NetworkManager/system-connections/*.nmconnection
for ifcfg in "$T"/etc/sysconfig/network-scripts/ifcfg-*; do
    case ${ifcfg##*/} in ifcfg-lo) ;; *) rm -f "$ifcfg" ;; esac
done

while read -r mode path; do
    if ! { mkdir -p "$T${path%/*}" && cp "$W/root$path" "$T$path" && chmod "$mode" "$T$path"; }; then
        fail "$path could not be written"
    fi
done <"$W/files"

now=$(date -u +%Y-%m-%dT%H:%M:%SZ)
sed "s/\"installed_at\": null/\"installed_at\": \"$now\"/" "$W/root/etc/b2ct/installed.json" \
    >"$T/etc/b2ct/installed.json" || fail 'installed.json could not be written'
mkdir -p "$T/var/log/b2ct" && chmod 700 "$T/var/log/b2ct" && cp "$W/log" "$T/var/log/b2ct/install.log"

if [ -f "$T/etc/b2ct/volumes" ]; then
    while read -r volume mib group; do
        if [ "$mib" -eq 0 ]; then
            lvm lvcreate --yes --wipesignatures y --extents 100%FREE --name "$volume" "${group:-$GROUP}" </dev/null
        else
            lvm lvcreate --yes --wipesignatures y --size "${mib}m" --name "$volume" "${group:-$GROUP}" </dev/null
        fi || fail "volume $volume could not be created"
    done <"$T/etc/b2ct/volumes"
    rm -f "$T/etc/b2ct/volumes"
fi
[ -f "$W/created" ] || echo "$GROUP" >"$W/created"
while read -r group keeps; do
    tags=b2ct-site-$SITE
    [ ! -f "$W/kickstart" ] || tags="$tags b2ct-kickstart-$(cat "$W/kickstart")"
    for volume in $keeps; do tags="$tags b2ct-keep-$volume"; done
    for tag in $tags; do
        lvm vgchange --addtag "$tag" "$group" </dev/null || fail 'the volume group could not be tagged'
    done
done <"$W/created"

# The installer has left out the groups that keep their data. From EL 9 on, LVM sees only the devices in its list.
if [ -f "$W/staying" ]; then
    while read -r group array; do
        # This fails if the array is running already; the next command detects a real failure.
        [ -z "$array" ] || mdadm --assemble --scan --uuid="$array" </dev/null
        chroot "$T" lvm vgs "$group" </dev/null || chroot "$T" lvm vgimportdevices "$group" </dev/null ||
            fail "the new system does not see the volume group $group; its data have not been touched"
    done <"$W/staying"
    while read -r device folder rest; do
        { mkdir -p "$T$folder" && echo "$device $folder $rest" >>"$T/etc/fstab"; } || fail 'fstab could not be written'
    done <"$T/etc/b2ct/fstab"
fi
rm -f "$T/etc/b2ct/fstab"
echo 'b2ct: files of this node are in place'
