# Managed by b2ct. OneFlow loads this file through RUBYOPT.
#
# When OneFlow scales, recovers or deletes a service by itself, it acts as serveradmin. But the service's owner writes which
# templates and VMs belong to it. So OneFlow gets only the owner's rights; without this file, the guard refuses such changes.
module B2ctServiceOwner

    def get(service_id, external_user = nil, &block)
        if external_user.nil? && block
            service = super(service_id, nil, &nil)
            error = service.info
            return error if OpenNebula.is_error?(error)

            external_user = service['UNAME']
        end
        super(service_id, external_user, &block)
    end

end

# The class does not exist yet.
trace = TracePoint.new(:end) do |point|
    next unless point.self.is_a?(Class) && point.self.to_s == 'OpenNebula::ServicePool'

    point.self.prepend(B2ctServiceOwner)
    trace.disable
end
trace.enable
