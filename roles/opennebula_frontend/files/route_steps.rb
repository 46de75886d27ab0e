# Managed by b2ct. oned's drivers load this file through RUBYOPT.
#
# It starts some scripts of the storage drivers through the program storage_step. OpenNebula has no
# setting for that: a driver with another name would not cover the VMs that exist.
if %w[one_tm.rb one_datastore.rb one_vmm_exec.rb one_market.rb].include?(File.basename($PROGRAM_NAME))
    module B2ctRouteSteps

        PROGRAM = File.join(__dir__, 'storage_step')
        SCRIPTS = %r{
            \A\S+/remotes/(
                datastore/(?!dummy/)[\w-]+/(cp|stat)
              | datastore/(fs|lvm)/(clone|mkfs|rm|monitor|snap_\w+)
              | datastore/ceph/mkfs
              | tm/(?!dummy/)\w+/prebackup(_live)?
              | tm/(local|ssh|shared|qcow2)/(clone|ln|resize|restore)
              | tm/\w+/(pre|fail)migrate
              | tm/(local|ssh|shared|qcow2)/(mv|delete|mvds|cpds|snap_revert)
              | tm/(lvm|fs_lvm|fs_lvm_ssh)/(mv|delete|mvds|cpds|clone|ln|mkimage|mkswap|resize)
              | tm/fs_lvm_ssh/snap_\w+
              | tm/ceph/(mv|delete|clone|ln\.ssh|mvds\.ssh|mkimage|mkswap|resize|snap_revert)
              | tm/(shared|qcow2|lvm|fs_lvm|fs_lvm_ssh)/monitor
              | datastore/(fs|ceph)/export
              | market/http/(import|delete)
            )(\.\w+)?\s
        }x.freeze

        def initialize(command, *others)
            super(SCRIPTS.match?(command) ? "#{PROGRAM} #{command}" : command, *others)
        end

    end

    # CommandManager.rb adds the methods. The drivers run each script with this class.
    class GenericCommand

        prepend B2ctRouteSteps

    end
end
