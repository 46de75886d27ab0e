# `make demo` installs b2ct and builds the example site's media; `make test` installs it and runs the quick gate.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
# The distribution's Python is built with optimisations; one that pyenv has built is often a third slower.
PYTHON ?= $(shell for python in /usr/bin/python3 python3; do \
	$$python -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && break; done; echo $$python)
VENV := .venv
OLDEST_VENV ?= build/venv-oldest
NEWEST_VENV ?= build/venv-newest
BIN := $(VENV)/bin
STAMP := $(VENV)/.b2ct-stamp
DOCS_STAMP := $(VENV)/.b2ct-docs-stamp
TEST_STAMP := $(VENV)/.b2ct-test-stamp
WORKERS ?= $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
# Python would compile b2ct again for each of the thousand commands that the tests start.
unexport PYTHONDONTWRITEBYTECODE
# Many tests wait for something, so there is one worker more than there are CPUs.
PYTEST_WORKERS ?= $(shell expr $(WORKERS) + 1)
QUICK_PYTHON := PYTHONPATH='$(CURDIR)/tests/python'
PYTEST := $(QUICK_PYTHON) $(BIN)/python -m pytest -q
QUICK := not boot and not slow and not fuzz and not install and not lab
QUICK_TESTS := $(PYTEST) -n $(PYTEST_WORKERS) -m "$(QUICK)"
LONG_TESTS := $(PYTEST) -n $(PYTEST_WORKERS) --dist worksteal --durations=25 --durations-min=20
SLOW_TESTS := $(LONG_TESTS) -m "slow and not boot and not install"
# Each target prints its results when it ends. JOBS=1 runs them one after the other.
JOBS ?= 2
SIDE_BY_SIDE := --jobs=$(JOBS) --output-sync=target
MOLECULE := $(QUICK_PYTHON) WORKERS=$(WORKERS) tools/molecule test

# `make test` must take at most 25 minutes on a slow host: it has one short scenario and one boot.
GATE_SCENARIO := mariadb
QUICK_SCENARIOS := base
QUICK_BOOT := tests/boot/test_site_boot.py::test_example_site_usb_key_finds_kickstart_under_bios
CHOSEN_REFUSALS := test_ha_and_san_edits_are_refused_until_clusters_stop test_plan_reports_refused_change_with_line_values_guide_and_risk \
	test_new_empty_frontend_is_refused_while_unselected_node_has_vms test_host_module_refuses_address_of_registered_host
# The slow tests of CI. Choose them with `make coverage`: those that cover the most lines of their own per CPU second.
# The contract, the guards against data loss and the tests of secrets stay regardless of it.
CHOSEN_SLOW := tests/contract/test_targets.py tests/unit/roles/test_galera_guard.py \
	$(patsubst %,tests/unit/%.py,commands/test_secrets load/test_variable_files load/test_load_vault) \
	$(patsubst %,tests/unit/%.py,commands/test_vault_command roles/test_vm_network_reach roles/test_network_backends) \
	tests/unit/lab/test_ipv6.py tests/unit/maintain/test_backup_thin.py tests/unit/verify/test_vms_at_risk.py \
	tests/unit/bmc/test_makes.py tests/unit/maintain/test_move_front_end.py \
	tests/unit/maintain/test_remove.py tests/unit/maintain/test_upgrade.py \
	tests/unit/maintain/test_unfinished.py::test_update_started_by_old_release_is_finished \
	tests/unit/maintain/test_released_state.py \
	tests/unit/maintain/test_backup_homes.py::test_sparse_file_shrinking_during_backup_loses_no_other_file \
	tests/unit/deploy/test_commands_lock.py tests/unit/roles/test_san_multipath.py \
	$(addprefix tests/unit/changes/test_changed_settings.py::,$(CHOSEN_REFUSALS)) \
	tests/unit/deploy/test_role_guards.py::test_disk_missing_on_one_member_stops_all_members \
	tests/unit/maintain/test_backup_san.py::test_undeployed_vm_is_saved_with_backing_and_persistent_images \
	tests/unit/opennebula/test_desktop_vms.py::test_ova_import_export_and_reimport_keep_hardware_and_disk_content \
	tests/unit/verify/test_virtual_networks.py::test_checks_pass_only_once_network_and_all_its_vms_are_filtered \
	tests/unit/plugins/test_selinux.py::test_module_applies_booleans_ports_policies_and_labels_idempotently \
	tests/unit/verify/test_vm.py::test_every_report_format_shows_the_steps_of_the_trial_vm \
	tests/unit/plugins/test_precheck.py::test_all_problems_of_all_hosts_are_reported_in_one_run \
	tests/unit/verify/test_plain_inventory.py::test_checks_run_against_a_plain_inventory

# The HA pair's tests that are in `make lab-quick-test`.
QUICK_PAIR := ha_stage_creates_a_healthy_pair_that_serves_the_vip a_slow_script_sends_its_message_in_one_piece power_loss_of_active_node_fails_over_without_data_loss verify_passes_the_ha_checks
QUICK_LAB := $(foreach name,$(QUICK_PAIR),'tests/lab/test_ha.py::test_$(name)[heartbeat]')
LAB_TEST := B2CT_LAB_CACHE=$${B2CT_LAB_CACHE:-$(CURDIR)/build/lab} $(PYTEST) --durations=10 --durations-min=20 -m lab
REAL_CLOUD := B2CT_LAB_CACHE=$${B2CT_LAB_CACHE:-$(CURDIR)/build/lab} $(QUICK_PYTHON) $(BIN)/python -m tests.lab.cloud

.PHONY: help system setup setup-test update demo demo-server check workflow-test fuzz test integration-test one-boot-test coverage test-all real-test real-year-test real-services-test real-growth-test real-grid-test real-sites-test real-starts-test real-new-user-test real-terminate-test real-filter-test real-showback-test real-ports-test real-san-test real-datastore-test real-networks-test real-pair-test reference-site-test real-cvmfs-test real-rocci-test boot-test slow-test chosen-slow-test rehearsal-test role-test side-by-side-test lab-own-test lab-quick-test install-test el-test selinux-test lab-test molecule bench docs docs-serve pictures collection format clean

# `make help` lists each target that has a ## comment, in the first group that matches it (% is a wildcard).
HELP_GROUPS := \
	Everyday targets: setup demo test check test-changed format molecule docs clean help; \
	Setup and demo: setup-% update demo-%; \
	Documentation and packaging: docs-% pictures collection sanity; \
	Tests with other ansible-core releases: %-oldest %-newest; \
	Tests with the real software: real-% reference-site-test el-test selinux-test; \
	Tests in VMs: boot-test rehearsal-test install-test lab-%; \
	Other tests and measurements: %-test test-% fuzz coverage bench

help: ## Show this list
	@awk -v groups='$(HELP_GROUPS)' -f tools/make-help.awk $(MAKEFILE_LIST)

WHICH_PYTHON := -c 'import sys; print(sys.base_prefix, sys.version)'

# Versions and hashes are locked (`make update`). Without build isolation, pip does not download other build tools.
PIP := $(BIN)/python -m pip --quiet --disable-pip-version-check install --no-deps --no-build-isolation

system:
	@tools/setup-system tools/apt-run.txt

$(STAMP): pyproject.toml tools/pip-build.txt tools/pip-run.txt tools/link-collection | system
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "b2ct needs Python 3.11 or newer, for example: make PYTHON=python3.11 $(MAKECMDGOALS)")'
	@# An environment cannot change to another Python.
	@[ "$$($(BIN)/python $(WHICH_PYTHON) 2>/dev/null)" = "$$($(PYTHON) $(WHICH_PYTHON))" ] || rm -rf $(VENV)
	$(PYTHON) -m venv $(VENV)
	$(PIP) --require-hashes -r tools/pip-build.txt
	$(PIP) --require-hashes -r tools/pip-run.txt
	$(PIP) --editable .
	tools/link-collection $(BIN)/python
	@touch $@

$(DOCS_STAMP): $(STAMP) tools/pip-docs.txt
	$(PIP) --require-hashes -r tools/pip-docs.txt
	@touch $@

# The tests need the packages for the handbook, because they build it.
$(TEST_STAMP): $(DOCS_STAMP) tools/pip-test.txt
	$(PIP) --require-hashes -r tools/pip-test.txt
	@touch $@

$(VENV)/.b2ct-oldest-stamp: $(TEST_STAMP) tools/pip-oldest.txt
	$(PIP) --require-hashes -r tools/pip-oldest.txt
	@touch $@

$(VENV)/.b2ct-newest-stamp: $(TEST_STAMP) tools/pip-newest.txt
	$(PIP) --require-hashes -r tools/pip-newest.txt
	@touch $@

setup: system $(STAMP) ## Install b2ct into .venv, and the system packages that it needs

setup-test: setup $(TEST_STAMP) ## Install what the tests need, too
	@tools/setup-system tools/apt-lab.txt tools/apt-test.txt

update: setup-test ## Lock the newest Python packages that pyproject.toml allows, and run the quick tests
	tools/lock --upgrade
	$(MAKE) check

demo: setup ## Check the example site, and build its install media (about 2 minutes)
	@PATH="$(CURDIR)/$(BIN):$$PATH" tools/demo

demo-server: setup ## Install a VM from the example site's USB key, and log in to it (about 4.5 minutes)
	@tools/setup-system tools/apt-lab.txt
	@PATH="$(CURDIR)/$(BIN):$$PATH" tools/demo-server

.PHONY: lint test-changed
lint: setup-test
	$(BIN)/ruff check . && $(BIN)/ruff format --check .
	$(BIN)/codespell
	$(BIN)/mypy

check: lint ## Run the quick tests: lint, types, unit, golden and contract tests
	$(QUICK_TESTS)

# The two parts of `make check`: one for `make test`, and one for `make integration-test`.
.PHONY: gate-check integration-check
gate-check: lint
	$(PYTEST) -n $(PYTEST_WORKERS) -m "$(QUICK) and (main_path or not integration)"

integration-check: setup-test
	$(PYTEST) -n $(PYTEST_WORKERS) -m "$(QUICK) and integration and not main_path"

test-changed: setup-test $(if $(LIST),,lint) ## Run the tests that the changes since main, or SINCE=COMMIT, can affect; LIST=1 only lists them
	@$(QUICK_PYTHON) WORKERS=$(WORKERS) $(BIN)/python -m tests.changed --workers=$(PYTEST_WORKERS) \
		$(if $(SINCE),--since='$(SINCE)') $(if $(LIST),--list) $(if $(THOROUGH),--thorough)

workflow-test: setup $(TEST_STAMP) ## Check the workflows for GitHub; needs actionlint, micromamba or conda
	@tools/setup-actionlint $(VENV)
	$(PYTEST) tests/contract/actionlint.py

.PHONY: setup-oldest setup-newest check-oldest check-newest molecule-oldest molecule-newest

setup-oldest:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info >= (3, 13) and "ansible-core 2.16 needs Python 3.11 or 3.12, for example: make PYTHON=python3.11 $(MAKECMDGOALS)")'
	$(MAKE) VENV=$(OLDEST_VENV) setup-test $(OLDEST_VENV)/.b2ct-oldest-stamp

setup-newest:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 13) and "the newest ansible-core needs Python 3.13 or newer, for example: make PYTHON=python3.13 $(MAKECMDGOALS)")'
	$(MAKE) VENV=$(NEWEST_VENV) setup-test $(NEWEST_VENV)/.b2ct-newest-stamp

# The quick tests, and the slow ones that tell the releases of ansible-core apart.
ANSIBLE_TESTS := -m pytest -q -n $(PYTEST_WORKERS) \
	-m "ansible_release or not (boot or slow or fuzz or install or lab)"

check-oldest: setup-oldest ## Run the quick tests with the oldest ansible-core, in a separate environment
	$(QUICK_PYTHON) $(OLDEST_VENV)/bin/python $(ANSIBLE_TESTS)

# A released target: it installs the oldest ansible-core into VENV.
.PHONY: oldest-tests
oldest-tests:
	$(MAKE) OLDEST_VENV=$(VENV) check-oldest

check-newest: setup-newest ## Run the quick tests with the newest ansible-core, in a separate environment
	$(QUICK_PYTHON) $(NEWEST_VENV)/bin/python $(ANSIBLE_TESTS)

molecule-oldest: setup-oldest ## Run site and companions, or SCENARIO=squid, with the oldest ansible-core
	B2CT_TEST_VENV=$(abspath $(OLDEST_VENV)) $(MOLECULE) $(or $(SCENARIO),site companions)

molecule-newest: setup-newest ## Run site, companions and kills, or SCENARIO=squid, with the newest ansible-core
	B2CT_TEST_VENV=$(abspath $(NEWEST_VENV)) $(MOLECULE) $(or $(SCENARIO),site companions kills)

boot-test: setup-test ## Boot each layout of install media once with each firmware, in QEMU
	$(LONG_TESTS) -m "boot and not install"

slow-test: setup-test ## Run the tests that are too slow for make check: Ansible, LVM, the installers' scripts
	$(SLOW_TESTS)

# In one process, which leaves a CPU for the rehearsal beside it.
chosen-slow-test: setup-test
	$(SLOW_TESTS) -n 0 $(CHOSEN_SLOW)

.PHONY: ansible-lint one-scenario-test
ansible-lint: setup-test
	$(PYTEST) tests/contract/test_ansible_lint.py

one-scenario-test: setup-test
	ANSIBLE_STRATEGY=linear $(MOLECULE) $(GATE_SCENARIO)

one-boot-test: setup-test
	$(PYTEST) $(QUICK_BOOT)

# It has a lower priority, so that it does not delay the heartbeats of a failover test beside it.
rehearsal-test: setup-test ## Take a server that is control node and hypervisor from the USB key to b2ct verify
	$(QUICK_PYTHON) nice -n 5 $(BIN)/python -m pytest -q -s tests/boot/test_rehearse.py::test_single_server_cloud_passes_rehearsal

role-test: setup-test ## Test the base role in containers, with plain SSH
	ANSIBLE_STRATEGY=linear $(MOLECULE) $(QUICK_SCENARIOS)

# The HA pair's tests cover fencing and reboots, too. `make lab-test` runs all tests of the lab.
lab-own-test: setup-test ## Test the lab's own tooling
	$(LAB_TEST) tests/lab/test_lab.py -k 'not fences and not reboot'

side-by-side-test: setup-test
	$(MAKE) $(SIDE_BY_SIDE) rehearsal-test check role-test boot-test ansible-lint chosen-slow-test

lab-quick-test: setup-test ## Test a failover of the HA pair on VMs
	$(LAB_TEST) $(QUICK_LAB)

test: setup-test ## Run the quick gate: lint, types, the main unit tests, one boot of a USB key, one molecule scenario
	$(MAKE) $(SIDE_BY_SIDE) one-scenario-test gate-check one-boot-test

# The rehearsal takes twice as long as the failover, and mostly needs one CPU. Slow tests fill the other.
# The last target can use all CPUs, so none is idle at the end.
integration-test: setup-test ## Run the rest of CI: the rehearsal and the failover in QEMU, ansible-lint, the other quick tests, some slow ones
	$(MAKE) $(SIDE_BY_SIDE) rehearsal-test lab-quick-test chosen-slow-test ansible-lint integration-check

coverage: setup-test ## List the CPU time of each slow test file, and the lines that only it covers
	$(QUICK_PYTHON) $(BIN)/python -m tests.coverage_report $(FILES)

test-all: check slow-test boot-test install-test lab-test molecule ## Run all tests that need nothing from you

# tests/opennebula/README.md describes its variables.
real-test: setup-test ## Take a new site to a running VM, with OpenNebula's real packages
	@tools/setup-system tools/apt-browser.txt
	$(MOLECULE) first_cloud

.PHONY: real-one-server-test
real-one-server-test: setup-test ## Make a cloud of one server, and add a second under a VM, with the same packages
	$(MOLECULE) one_server

real-year-test: setup-test ## Follow "Your first year", and restore across its upgrade, with the same packages
	$(MOLECULE) first_year

real-services-test: setup-test ## Try EC2 with HTCondor, VM secrets, quarantine and the ban list, with the same packages
	$(MOLECULE) first_services

.PHONY: real-appliances-test
real-appliances-test: setup-test ## Publish, endorse and withdraw an appliance, and move a volume, with the same packages
	$(MOLECULE) appliances

real-growth-test: setup-test ## Move the front-end and convert its database to Galera under a VM, with the same packages
	$(MOLECULE) growth

.PHONY: real-upgrade-test
real-upgrade-test: setup-test ## Upgrade a site of b2ct's last release under a user's VM, with the same packages
	$(MOLECULE) upgrade

real-grid-test: setup-test ## Let a grid job start a worker VM through ARC and Slurm, with the same packages
	$(MOLECULE) grid_cloud

real-sites-test: setup-test ## Connect two sites by VPN, and burst jobs from one to the other, with the same packages
	$(MOLECULE) two_sites

.PHONY: real-all-features-test
real-all-features-test: setup-test ## Update, back up, restore, rotate and prune a site with all features that containers can hold
	$(MOLECULE) all_features

real-starts-test: setup-test ## Preempt workers, and fill an image cache, with the real oned; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_starts

real-new-user-test: setup-test ## Add a user, and test their rights and quotas, with the real oned; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_new_user

real-terminate-test: setup-test ## Terminate VMs with persistent disks, with the real oned; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_terminate

real-filter-test: setup-test ## Send generated calls through the API filter to the real oned; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_filter

.PHONY: real-source-test
real-source-test: setup-test ## Compare the allow list with what OpenNebula's source reads
	$(PYTEST) tests/opennebula/real_source.py

.PHONY: real-user-test
real-user-test: setup-test ## Compare an ordinary user's work with the real oned, as packaged and with b2ct; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_user

.PHONY: real-image-test
real-image-test: setup-test ## Import, resize and restore a user's disks with the real oned and drivers; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_images

real-ports-test: setup-test ## Follow a VM's port through the real oned and its network drivers; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_ports

real-showback-test: setup-test ## Compare the costs of b2ct usage with the real oned's showback; as root
	$(QUICK_PYTHON) $(BIN)/python -m tests.opennebula.real_showback

.PHONY: real-storage-test
real-storage-test: setup-test ## Inject faults into OpenNebula's real storage drivers, as root: all, or CASES=fs_lvm_ssh
	@tools/setup-system tools/apt-storage.txt
	$(QUICK_PYTHON) $(BIN)/python -m tests.storage -k '$(CASES)'

real-san-test: setup-test ## Run VMs on a SAN with the same packages, as root: DRIVER=gfs2, lvm, fs_lvm or fs_lvm_ssh; default all
	for driver in $(or $(DRIVER),gfs2 lvm fs_lvm fs_lvm_ssh); do $(REAL_CLOUD) $$driver; done

real-datastore-test: setup-test ## Run VMs on other datastores, as root: DRIVER=local, nfs, nfs_ceph or ceph, which covers all
	$(REAL_CLOUD) $(or $(DRIVER),ceph)

real-networks-test: setup-test ## Run VMs on fw, 802.1Q and VXLAN networks with the same packages, as root
	$(REAL_CLOUD) networks

real-pair-test: setup-test ## Fail over, update and restore an HA pair with the same packages: ENGINE=heartbeat or pacemaker
	B2CT_TEST_ENGINE=$(ENGINE) $(QUICK_PYTHON) $(BIN)/python -m pytest -m lab -x -s tests/lab/test_ha_opennebula.py

reference-site-test: setup-test ## Run the reference site with the same packages, as root: ENGINE=heartbeat or pacemaker
	$(REAL_CLOUD) $(or $(ENGINE),heartbeat)

# tests/cvmfs/README.md describes its variables.
real-cvmfs-test: setup-test ## Read software through the cache with the real CVMFS client, also on workers in QEMU
	@tools/setup-system tools/apt-cvmfs.txt
	$(PYTEST) -s tests/cvmfs/real_client.py tests/cvmfs/real_worker.py

# tests/occi/README.md describes its variables.
real-rocci-test: setup-test ## Build the real rOCCI-server from its sources, and use it as a client
	@: "$${B2CT_TEST_ROCCI_SOURCES:?see tests/occi/README.md}"
	$(PYTEST) tests/occi/test_rocci_server.py

install-test: setup-test ## Run the long tests in QEMU: all media, Debian's own installer, images, rehearsals
	$(PYTEST) -s -m install

# For its variables, see docs/developers/run-the-long-tests.md, Test with real Enterprise Linux.
el-test: setup-test ## Install and check two servers from your ISO of Enterprise Linux: ISO=FILE
	@$(BIN)/python -m tests.el

# For the folder, see docs/developers/run-the-long-tests.md, Test with SELinux enforcing.
selinux-test: setup-test ## Run the roles for Enterprise Linux in guests that enforce its policy: POLICY=FOLDER
	@$(QUICK_PYTHON) $(BIN)/python -m tests.selinux $(POLICY)

lab-test: setup-test ## Test all clusters on VMs: power cuts, pulled cables, failing disks
	$(LAB_TEST) -s

molecule: setup-test ## Run all Molecule scenarios in containers, or one with SCENARIO=squid
	$(MOLECULE) $(SCENARIO)

.PHONY: setup-molecule plain-molecule-test
setup-molecule: setup $(TEST_STAMP) ## Install b2ct and Molecule, for `molecule test -s NAME` with your own Podman or Docker

test-all: plain-molecule-test
plain-molecule-test: setup-test ## Run plain molecule as an ordinary user, with Podman and Docker inside a container
	$(PYTEST) tests/containers/plain_molecule.py

fuzz: setup-test ## Run the property tests and the simulated lives with new random input
	B2CT_HYPOTHESIS=fuzz $(PYTEST) -n $(WORKERS) -m "not boot and not install and not lab" $$(grep -rl "^from hypothesis" tests/unit) tests/simulation

bench: setup-test ## Measure the speed of loading, large sites, rendering and building media
	$(BIN)/python benchmarks/load.py
	$(BIN)/python benchmarks/scale.py
	$(BIN)/python benchmarks/media.py
	$(BIN)/python benchmarks/render.py
	$(BIN)/python benchmarks/usage.py

docs: setup $(DOCS_STAMP) ## Build and check the handbook (about 1.5 minutes)
	@tools/handbook

pictures: setup $(DOCS_STAMP) ## Take the handbook's screenshots with Chromium
	@tools/setup-system tools/apt-pictures.txt
	$(BIN)/python tools/pictures --pages

docs-serve: docs ## Build the handbook, and serve it at http://127.0.0.1:8000
	$(BIN)/python -m http.server --bind 127.0.0.1 --directory build/handbook/html 8000

collection: setup $(DOCS_STAMP) ## Build the Ansible collection for Galaxy
	$(BIN)/python tools/collection

SANITY_VENV := build/venv-sanity
$(SANITY_VENV)/.b2ct-stamp: tools/pip-sanity.txt
	$(PYTHON) -m venv --clear $(SANITY_VENV)
	$(SANITY_VENV)/bin/pip --quiet --disable-pip-version-check install --no-deps --require-hashes -r $<
	@touch $@

.PHONY: sanity
sanity: setup $(DOCS_STAMP) $(SANITY_VENV)/.b2ct-stamp ## Check the built collection with ansible-test sanity and galaxy-importer
	tools/sanity $(SANITY_VENV)

format: setup ## Format the source code
	$(BIN)/ruff format . && $(BIN)/ruff check --fix .

clean: ## Remove everything that make has created
	rm -rf $(VENV) build dist .pytest_cache .mypy_cache .ruff_cache .hypothesis
