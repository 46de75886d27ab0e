# b2ct: with Ceph and fs_lvm, only admins may set a disk's size, and rOCCI-server sets it for every VM.
# If oned refuses that, create the VM with the size of its image.
module RestrictedDiskSize
  def create(instance)
    @size_restricted = false
    super
  rescue Errors::Backend::AuthorizationError => e
    raise unless e.message.match?(/restricted attribute SIZE\b/)

    @size_restricted = true
    super
  end

  def set_size!(template, compute)
    super
    template.delete_element('TEMPLATE/DISK[1]/SIZE') if @size_restricted
  end
end

Rails.application.config.after_initialize do
  Backends::Opennebula::Compute.prepend(RestrictedDiskSize)
end
