# Managed by b2ct. oned's drivers load this file through RUBYOPT. It keeps what users write from acting with the drivers' rights.

# The restore driver acts in a user's name, with a token that only the guard accepts.
ENV['ONE_XMLRPC'] = 'http://127.0.0.1:265/RPC2' if $PROGRAM_NAME.match?(%r{/remotes/datastore/[\w-]+/restore\z})

# The VM driver sends a VM's XML, with its labels and context, to the hypervisor's shell in a here-document. Its delimiter is
# always EOT, which a user's text can contain.
if File.basename($PROGRAM_NAME) == 'one_vmm_exec.rb'
    module B2ctRandomDelimiter

        OPENING = "cat << 'EOT' |".freeze
        CLOSING = "\nEOT\n".freeze

        def run(command, stdin = nil, *others)
            return super unless stdin && command.start_with?(OPENING)

            delimiter = "EOT_#{Random.urandom(16).unpack1('H*')}"
            super(command.sub('EOT', delimiter), "#{stdin.delete_suffix(CLOSING)}\n#{delimiter}\n", *others)
        end

    end

    # CommandManager.rb and ssh_stream.rb add the methods.
    class GenericCommand; end
    class SSHCommand < GenericCommand; end
    class RemotesCommand < SSHCommand; end

    class SshStreamCommand < RemotesCommand

        prepend B2ctRandomDelimiter

    end
end
