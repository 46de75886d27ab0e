# Ruby loads this file in the place of rubygems.rb. OpenNebula starts dozens of Ruby programs for each action, and
# emulated guests spend most of that time on parsing libraries and collecting garbage.
class RubyVM::InstructionSequence
    def self.load_iseq(path)
        source = File.stat(path)
        folder = "/var/tmp/.ruby-cache-#{Process.euid}"
        cached = "#{folder}/#{path.tr('/', '_')}-#{source.size}-#{source.mtime.to_i}"
        return load_from_binary(File.binread(cached)) if File.size?(cached)

        code = compile_file(path)
        Dir.mkdir(folder) unless File.exist?(folder)
        partial = "#{cached}.#{Process.pid}"
        File.binwrite(partial, code.to_binary)
        File.rename(partial, cached)
        code
    rescue StandardError, SyntaxError
        nil # Ruby then loads the file itself
    end
end

GC.disable
Thread.new do
    sleep 40
    GC.enable
end
require '/usr/lib/ruby/vendor_ruby/rubygems.rb'
