# Prints the command that a driver would run. The classes have the shape of OpenNebula's.
class GenericCommand

    def initialize(command, _logger = nil, _stdin = nil, _timeout = nil)
        print command
    end

end

class LocalCommand < GenericCommand
end

LocalCommand.new(ARGV[0], nil, nil)
