# OpenNebula's file of this name sets Ruby's load path.
