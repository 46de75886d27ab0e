# A mock of the methods of the driver lvm that lvm_fixes.rb changes.
module MAD

    # As in OpenNebula, a failure counts only if the caller gives a message.
    def self.run(_host, script, message = nil)
        system('bash', '-ec', script) || (message && raise(message))
    end

    module LVMWrapper

        def self.with_lvm_lock(group)
            puts "lock #{group}"
            yield
            puts 'unlock'
        end

    end

    class Datastore

        def pick_bridge
            'any'
        end

        def run_bridge(script, _message)
            puts "#{pick_bridge}: #{script}"
        end
        alias run_bridge_locked run_bridge

    end

    Volume = Struct.new(:dev) do
        def create_sh(*)
            'lvcreate'
        end
    end

    LVMImage = Struct.new(:lv, :size, :persistent) do
        attr_writer :ds

        def create
            @ds.run_bridge_locked("#{lv.create_sh.strip}; copy", 'failed')
        end
    end

end
