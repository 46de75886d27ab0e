<domain type="qemu">
  <name>one-{id}</name>
  <memory unit="MiB">256</memory>
  <os><type arch="x86_64" machine="pc">hvm</type></os>
  <features><acpi/></features>
  <devices>
    <disk type="file">
      <driver type="qcow2"/><source file="/srv/guest.qcow2"/><target dev="vda"/><readonly/>
    </disk>
    <disk type="file" device="cdrom"><source file="/srv/context-{id}.iso"/><target dev="hda"/></disk>
    <interface type="bridge">
      <source bridge="{bridge}"/><target dev="one-{id}-0"/><model type="virtio"/><rom enabled="no"/>
    </interface>
    <channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
    <rng model="virtio"><backend model="builtin"/></rng>
    <video><model type="vga"/></video>
    <controller type="usb" model="none"/>
  </devices>
</domain>
