#!/bin/sh
# Package steps of an OpenNebula upgrade and of its rollback.
# Usage: packages.sh newer                          prints the version that the repository offers, if it is newer
#        packages.sh keep [files]                   notes repository and packages as they are; also gets the packages' files
#        packages.sh fetch | install LINE NAME...   brings the noted packages and these to the newest version of that line
#        packages.sh old-repository | old-packages  puts back what was kept
#        packages.sh add NAME...                    installs those that are missing
set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
# cp --parents of coreutils 9.1 fails in any other working directory.
cd /
backup=/var/backups/b2ct/upgrade
verb=$1
shift

fail() { echo "$*" >&2; exit 1; }
is_installed() { installed | grep -q "^$1 "; }

if [ -e /etc/debian_version ]; then
    sources='etc/apt/sources.list.d/opennebula.sources etc/apt/auth.conf.d/b2ct-opennebula.conf etc/apt/keyrings/opennebula.asc'
    installed() {
        dpkg-query --show --showformat='${Package} ${Version} ${db:Status-Status}\n' 'opennebula*' |
            awk '$3 != "config-files" && $3 != "not-installed" { print $1, $2 }'
    }
    refresh() { apt-get update --quiet --error-on=any; }
    offered() { apt-cache policy "$1" | sed -n 's/^ *Candidate: //p'; }
    newer() { installed | grep -qxF "$1 $(offered "$1")" || offered "$1"; }
    apt_install() {
        # Finish an installation that a power cut or an error interrupted.
        dpkg --configure --pending --force-confdef --force-confold || :
        apt-get install --yes --quiet -o DPkg::Lock::Timeout=1800 -o Dpkg::Options::=--force-confdef \
            -o Dpkg::Options::=--force-confold "$@"
    }
    download() { apt-get download --quiet "$1=$2" || { { command -v dpkg-repack || apt_install dpkg-repack; } && dpkg-repack "$1"; }; }
    version_spec() { echo "$1=$2"; }
    # Install the given packages, and remove those in $obsolete.
    install_packages() {
        for name in $obsolete; do set -- "$@" "$name-"; done
        apt_install "$@"
    }
    conflicting_nodejs() { :; }
    download_only=--download-only
    reinstall_old() { install_packages --allow-downgrades --reinstall ./*.deb; }
else
    sources='etc/yum.repos.d/opennebula.repo etc/pki/rpm-gpg/RPM-GPG-KEY-opennebula'
    installed() { rpm -qa --qf '%{NAME} %{VERSION}-%{RELEASE}\n' 'opennebula*'; }
    refresh() { dnf makecache --assumeyes --quiet --refresh; }
    offered() { dnf repoquery --assumeyes --quiet --latest-limit=1 --queryformat='%{version}-%{release}' "$@"; }
    newer() { offered --upgrades "$1"; }
    ensure_installed() { rpm --quiet -q "$1" || dnf install --assumeyes "$1"; }
    download() {
        # A standby node may lack the files in /var/lib/one.
        { ensure_installed dnf-plugins-core && dnf download --assumeyes --quiet "$1-$2"; } || {
            ensure_installed rpmrebuild && rpmrebuild --batch --notest-install --comment-missing=yes --directory="$PWD" "$1" && mv ./*/*.rpm .
        }
    }
    version_spec() { echo "$1-$2"; }
    install_packages() {
        # A power cut leaves packages in two versions, and dnf would take either for installed.
        installed | sort -k 1,1 -k 2,2V | awk '$1 == last { print $1 "-" $2 } { last = $1 }' | xargs -r rpm --erase --nodeps --noscripts
        dnf install --assumeyes --allowerasing "$@"
        [ "$1" != "$download_only" ] || return 0
        for name in $obsolete; do ! is_installed "$name" || dnf remove --assumeyes --noautoremove "$name"; done
        # OpenNebula's %config lacks noreplace, so rpm has put edited files aside.
        rpm -qa --configfiles 'opennebula*' | while read -r file; do
            [ -n "$(find "$file.rpmsave" -cnewer $backup/names 2>/dev/null)" ] || continue
            cp -a "$file" "$file.rpmnew"
            mv "$file.rpmsave" "$file"
        done
    }
    # Print the installed Node.js packages that block the upgrade. From 7.2 on, OpenNebula ships NodeSource's Node.js. It has
    # directories where EL 9's npm has symlinks, which rpm cannot swap in one transaction, even with --allowerasing (OpenNebula issue
    # 7620).
    conflicting_nodejs() {
        rpm -qa nodejs | grep -q '^nodejs-16\.' || return 0
        # nodejs is listed last, so that the next run finishes a killed removal. Without the architecture, dnf would download i686 too.
        rpm -qa --qf '%{NAME} %{VERSION}-%{RELEASE}.%{ARCH}\n' nodejs nodejs-docs nodejs-full-i18n nodejs-libs npm | sort -r
    }
    remove_conflicting_nodejs() {
        version=$(offered nodejs)
        case $version in '' | 16.*) return ;; esac
        # Query again instead of using the recorded versions: a nightly update may have changed them.
        conflicting_nodejs | while read -r name version; do rpm --erase --nodeps "$name-$version"; done
        wanted="$wanted nodejs"
    }
    download_only=--downloadonly
    reinstall_old() {
        [ ! -s $backup/in-the-way ] || rpm -qa nodejs | grep -v '^nodejs-16\.' | xargs -r rpm --erase --nodeps
        # A rebuilt package has no signature.
        set -- --setopt=localpkg_gpgcheck=0 ./*.rpm
        install_packages "$@"
        # After a power cut, a package of the old version can have files of the new one.
        dnf reinstall --assumeyes "$@"
    }
fi

case $verb in
newer)
    refresh >&2
    newer opennebula-common
    ;;
keep)
    rm -rf $backup
    mkdir -p ${backup%/*}
    mkdir -m 700 $backup $backup/packages $backup/repository
    for file in $sources; do [ ! -e "/$file" ] || cp -a --parents "/$file" $backup/repository; done
    # Add-ons and the guests' package have versions of their own.
    version=$(installed | sed -n 's/^opennebula-common \([^-]*\).*/\1/p')
    installed | awk -v version="$version-" 'index($2 "-", version) == 1' >$backup/installed
    installed | cut -d ' ' -f 1 >$backup/names
    cd $backup/packages
    # OpenNebula's repository drops a release when the next one of that line appears. In that case the installed files are repackaged.
    if [ $# != 0 ]; then
        conflicting_nodejs >$backup/in-the-way
        cat $backup/installed $backup/in-the-way | while read -r name version; do
            download "$name" "$version" </dev/null || fail "cannot get $name $version, which a roll-back would need"
        done
    fi
    sync -f $backup
    ;;
fetch | install)
    line=$1 wanted='' obsolete=''
    shift
    [ "$verb" = install ] || refresh
    for name in $({ cut -d ' ' -f 1 $backup/installed; printf '%s\n' "$@"; } | sort -u); do
        version=$(offered "$name")
        case $version in "$line" | "$line"[.-]*) wanted="$wanted $(version_spec "$name" "$version")"; continue ;; esac
        case " $* " in *" $name "*) fail "the repository has no $name $line${version:+, only $version}" ;; esac
        # The new release line lacks this package; Sunstone, for example, ended with 6.10.
        ! is_installed "$name" || obsolete="$obsolete $name"
    done
    [ "$verb" = install ] || wanted="$download_only $wanted"
    [ "$verb" = fetch ] || { touch $backup/changed; sync -f $backup; }
    [ "$verb" = fetch ] || [ ! -s $backup/in-the-way ] || remove_conflicting_nodejs
    # shellcheck disable=SC2086 # a list of words
    install_packages $wanted
    ;;
old-repository)
    for file in $sources; do
        if [ -e "$backup/repository/$file" ]; then cp -a "$backup/repository/$file" "/$file"; else rm -f "/$file"; fi
    done
    refresh || :
    ;;
old-packages)
    [ -e $backup/changed ] || exit 0
    obsolete=$(installed | cut -d ' ' -f 1 | grep -vxFf $backup/names) || :
    cd $backup/packages
    reinstall_old
    ;;
add)
    obsolete=''
    for name; do is_installed "$name" || { refresh && install_packages "$name"; }; done
    ;;
*) exit 64 ;;
esac
