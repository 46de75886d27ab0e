#!/usr/bin/env ruby
# Ask each server of the directory with the library and the settings of OpenNebula's driver.
# Problems go to the standard error, and set the exit code; warnings go to the standard output.
# Usage: b2ct-directory [SETTINGS [FOLDER OF THE MAPPING]]

GEMS = '/usr/share/one/gems'.freeze
Gem.use_paths(File.realpath(GEMS)) if File.directory?(GEMS)
require 'net/ldap'
require 'timeout'
require 'yaml'

# One server, with its part of ldap_auth.conf.
class Server
  Filter = Net::LDAP::Filter
  # How many members of a group are tried.
  SAMPLE = 3

  def initialize(settings)
    @settings = settings
    @login = settings[:user_field]
    @ldap = Net::LDAP.new(settings.slice(:host, :port, :encryption))
    @ldap.auth(settings[:user], settings[:password]) if settings[:user]
  end

  def check_access
    if @settings[:user] && !@ldap.bind
      raise "refuses #{@settings[:user]} (#{@ldap.get_operation_result.message}); check bind_dn and vault_ldap_password"
    end
    return if people(Filter.present('objectClass')).any?

    raise "shows nobody with #{@login} below #{@settings[:base]}; check base, login_attribute and bind_dn"
  end

  # Look some members of a group up by name, as the driver does: it takes the first entry. Return warnings.
  def check_group(group)
    tried = members(group).map { |person| [person, people(Filter.equals(@login, person.first(@login))).map(&:dn)] }
    return ["shows no member of #{group}; if it has some, check identity.ldap.membership"] if tried.empty?

    tried.reject! { |_, found| found.empty? }
    return ["has members of #{group} outside of identity.ldap.base, who cannot log in"] if tried.empty?

    warnings = tried.select { |_, found| found.size > 1 }.map do |person, found|
      "has several entries for #{person.first(@login).inspect}, and OpenNebula takes the first: " \
        "#{found.map(&:inspect).join(', ')}; choose an identity.ldap.base with only one (FreeIPA: cn=accounts,...)"
    end
    return warnings if warnings.empty? || tried.any? { |person, found| person.dn.casecmp?(found.first) }

    raise "lets no tried member of #{group} log in: it #{warnings.first}"
  end

  private

  def members(group)
    found = entry(group, @settings[:group_field] || 'objectClass')
    raise "has no group #{group}; correct identity.ldap.groups" unless found
    raise "spells the group #{group} as #{found.dn}; write it so" unless found.dn.downcase == group.downcase
    return people(Filter.equals('memberOf', group)) if @settings[:rfc2307bis]

    key = @settings[:user_group_field]
    listed = found[@settings[:group_field]].lazy.map do |member|
      key == 'dn' ? entry(member, @login) : people(Filter.equals(key, member)).first
    end
    listed.select { |person| person&.first(@login) }.first(SAMPLE)
  end

  def entry(name, attribute)
    @ldap.search(base: name, scope: Net::LDAP::SearchScope_BaseObject, attributes: [attribute])&.first
  end

  def people(filter)
    @ldap.search(base: @settings[:base], filter: filter & Filter.present(@login), attributes: [@login], size: SAMPLE) || []
  end
end

config = YAML.load_file(ARGV[0] || '/etc/one/auth/ldap_auth.conf')
results = config.values_at(*(config[:order] || config[:match_user_regex].values).flatten).map do |settings|
  name = "the directory #{settings[:host]}:#{settings[:port]}"
  encryption = settings[:encryption]
  unless encryption.is_a?(Hash) && encryption.dig(:tls_options, :verify_mode) == 1
    raise 'its certificate is not verified; deploy again'
  end
  raise 'other spellings of a name get in; deploy again' if config[:order]
  raise 'people without a mapped group get in; deploy again' if settings.fetch(:mapping_default, 1)

  server = Server.new(settings)
  Timeout.timeout(settings[:timeout]) { server.check_access }
  (YAML.load_file(File.join(ARGV[1] || '/var/lib/one', settings[:mapping_filename])) || {}).each_key do |group|
    Timeout.timeout(settings[:timeout]) { server.check_group(group) }.each { |warning| puts "#{name}: #{warning}" }
  end
rescue StandardError => e
  hint = e.message.match?(/certificate verify|does not match/) ? "; check identity.ldap.authority and the server's name" : ''
  $stderr.puts "#{name}: #{e.message}#{hint}"
  false
end
exit results.all?
