# b2ct: Debian's packages take the place of Bundler and its lock file.
# Ruby 2.7 would warn of old calls in each request.
$VERBOSE = nil

$LOAD_PATH.unshift '/opt/rocci/lib'
$LOAD_PATH.push '/usr/lib/one/ruby'

require 'rails'
require 'action_controller/railtie'
# OpenNebula 7.2 and later load this only with the first client; rOCCI-server needs it at startup.
require 'xmlrpc/client'
%w[rack/cors responders occi/infrastructure-ext opennebula].each { |name| require name }

module Bundler
  def self.require(*); end
end

# Debian has no logstasher.
module LogStasher
  def self.enabled; end
end
