# Managed by b2ct. The program storage_step loads this file before a script of the driver lvm.
require 'load_opennebula_paths'
require File.realpath('../../datastore/lvm.rb', File.dirname($PROGRAM_NAME))

# The script must not run with a release of OpenNebula in which these fixes have no effect.
MAD::LVMImage.instance_method(:create)
MAD::Datastore.instance_method(:pick_bridge)

# The driver does not zero a new thick volume, and skips zeros when it copies into it.
module B2ctZeroNewImages

    def create(*)
        return super if persistent # a thin pool zeroes its blocks

        @ds.run_bridge_locked(lv.create_sh(size, :activate => true), 'Error creating LV')
        begin
            # Without the lock of the volume group, for which other steps wait only two minutes.
            @ds.run_bridge("blkdiscard --force --zeroout #{lv.dev}", 'Error zeroing LV')
        rescue StandardError
            delete
            raise
        end
        lv.define_singleton_method(:create_sh) {|*| "true\n" }
        super
    end

end

# The driver picks a bridge at random, also a dead one.
module B2ctChosenBridge

    def pick_bridge
        chosen = ENV.fetch('B2CT_BRIDGE', '')
        chosen.empty? ? super : chosen
    end

end

# clone and cpds ignore a failed copy, and the incomplete image would become READY.
module B2ctReportFailedCopy

    def run(host, script, *)
        return super unless script.match?(/^\s*dd if=/)

        checked = script.sub('conv=sparse || true', 'conv=sparse || copy_status=$?')
        super(host, "#{checked}\nexit ${copy_status:-0}\n", 'Error copying the disk')
    end

end

# cpds removes its temporary snapshot without the lock of the volume group.
module B2ctLockedRemoval

    REMOVAL = %r{^\s*sudo lvremove -y (\S+)/\S+_cpds_\h+$}.freeze

    def run(host, script, *others)
        removal = REMOVAL.match(script)
        return super unless removal

        begin
            super(host, script.sub(REMOVAL, ''), *others)
        ensure
            MAD::LVMWrapper.with_lvm_lock(removal[1]) { super(host, removal[0], 'Error removing LV') }
        end
    end

end

MAD.singleton_class.prepend(B2ctReportFailedCopy)
MAD.singleton_class.prepend(B2ctLockedRemoval)
MAD::LVMImage.prepend(B2ctZeroNewImages)
MAD::Datastore.prepend(B2ctChosenBridge)
