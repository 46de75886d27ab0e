# Managed by b2ct. The program storage_step loads this file after lvm_fixes.rb, for an import.
#
# The script cp of the driver lvm ignores STAGING_DIR, and uses the bridge's small /var/tmp.
module B2ctStagingFolder

    STAGED_FILE = %r{'/var/tmp/(one_img\d+\.\h{8})'}.freeze

    def run(host, script, *others)
        moved = script.gsub(STAGED_FILE) { "'#{ENV.fetch('B2CT_STAGING')}/#{Regexp.last_match(1)}'" }
        super(host, moved, *others)
    end

end

MAD.singleton_class.prepend(B2ctStagingFolder)
