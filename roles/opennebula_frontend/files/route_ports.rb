# Managed by b2ct. oned's drivers load this file through RUBYOPT.
#
# It tells a hypervisor's port filter about a VM before each step of the network drivers. Their own
# hooks would not do: update_sg and some drivers have none. It also keeps the consoles' passwords.
if File.basename($PROGRAM_NAME) == 'one_vmm_exec.rb'
    module B2ctTellPortFilter

        PROGRAM = '/usr/local/sbin/b2ct-port-filter'.freeze
        STEPS = %w[pre post update_sg clean].freeze

        def do_action(id, step, *others)
            return super unless @ssh_stream && STEPS.include?(step.to_s)

            execution = b2ct_tell_filter(step)
            return super if execution.code == 0 || step.to_s == 'clean'

            get_info_from_execution(execution)
        end

        def b2ct_tell_filter(step)
            arguments = Thread.current[:b2ct_action] == :MIGRATE ? "#{step} migrate" : step
            # A host gets the program after the front-end gets this file.
            command = "if [ -x #{PROGRAM} ]; then sudo -n #{PROGRAM} #{arguments}; fi"
            @ssh_stream.run("cat << 'EOT' | #{command}", "#{@vm_encoded}\nEOT\n")
        end

    end

    # When attaching a NIC or alias fails, oned frees its lease, but the driver runs no clean.
    module B2ctUndoAttach

        private

        def execute_steps(steps)
            result = super
            has_failed = @main_action == :attach_nic && DriverExecHelper.failed?(result)
            @vnm_src.b2ct_tell_filter('clean') if has_failed
            result
        end

    end

    # These scripts export a VM's definition without its console's password, and load it again.
    # They put /usr/bin first in PATH, so only a shell function can stand in for virsh.
    module B2ctKeepPasswords

        SCRIPTS = %r{\A\S+/vmm/(kvm|qemu)/(restore|snapshot_create|snapshot_delete)\s}.freeze

        def action_command_line(*)
            command = super
            return command unless SCRIPTS.match?(command)

            "/usr/bin/env BASH_ENV=/etc/b2ct/keep-passwords.sh #{command}"
        end

    end

    # oned sends changes of one VM's rules without waiting, and the driver runs each in a thread. An
    # older change could then overtake a newer one.
    module B2ctOrderActions

        ORDERED = %i[UPDATESG ATTACHNIC DETACHNIC].freeze
        LOCKS = Hash.new {|locks, vm_id| locks[vm_id] = Mutex.new }

        def register_action(name, action, *others)
            return super unless name == :MIGRATE || ORDERED.include?(name)

            wrapped = lambda do |vm_id, message|
                Thread.current[:b2ct_action] = name
                next action.call(vm_id, message) if name == :MIGRATE

                LOCKS[vm_id].synchronize { action.call(vm_id, message) }
            end
            super(name, wrapped, *others)
        end

    end

    # OpenNebula's own files add the methods.
    module DriverExecHelper

        prepend B2ctKeepPasswords

    end

    class VmmAction

        prepend B2ctUndoAttach

    end

    class VirtualNetworkDriver

        prepend B2ctTellPortFilter

    end

    class ActionManager

        prepend B2ctOrderActions

    end
end
