# --- Paths, messages and the end of the script -------------------------------------------------
# POSIX sh for bash, dash and busybox: no local, no arrays. Installers lack common programs, tr and od among
# them: see tests/data/installer-programs.yml. Functions return results in variables, because `stop` could
# not end the script from a subshell.
# R is the root directory (empty on a real server, a fake tree in tests), W the working directory.
R=${B2CT_ROOT-}
W=$R/tmp/b2ct
LC_ALL=C
export LC_ALL
umask 077
mkdir -p "$W" || exit 1
consoles=''
console_fds=''
dialog=''
dialog_open=no
screen_switched=no
finished=no

# Write a line to standard output and to $W/log.
log() {
    printf '%s\n' "$*"
    printf '%s\n' "$*" >>"$W/log"
}

# Write a line to the log and to every console that is open.
print_consoles() {
    log "$*"
    for say_fd in $console_fds; do
        eval "printf '%s\\n' \"\$*\" >&$say_fd" 2>/dev/null
    done
}

# Write a line to the log and to all consoles, without opening them for answers.
announce() {
    log "$*"
    find_console_names
    for console_name in $console_names; do
        { printf 'b2ct: %s\r\n' "$*" >"$R/dev/$console_name"; } 2>/dev/null
    done
}

# stop LINE...: show an error on every console, wait for Enter, and end the installation (%pre has
# --erroronfail).
stop() {
    open_consoles
    print_consoles ''
    print_consoles '*** b2ct has stopped the installation. No disk has been changed. ***'
    for stop_line; do
        print_consoles "    $stop_line"
    done
    print_consoles '    Press Enter to leave the installer.'
    wait_enter 0
    finished=yes
    close_consoles
    exit 1
}

# EXIT trap: report an error if the script ends before it has set $finished.
unexpected_end() {
    [ "$finished" = yes ] || {
        finished=yes
        stop 'The script of b2ct ended unexpectedly.' "Its log is $W/log: please report it."
    }
}

# Print TEXT with a question mark for each byte that a console might not show.
printable() {
    printf '%s' "$1" | sed 's/[^ -~]/?/g'
}

# one_line FILE: print its lines as one line, each followed by a semicolon.
one_line() {
    while read -r joined_line; do printf '%s;' "$joined_line"; done <"$1"
}

# read_value FILE: set $value to its first line, trimmed; empty if there is none.
read_value() {
    value=''
    [ -r "$1" ] || return 0
    read -r value <"$1" 2>/dev/null || :
    case $value in
    *[!\ -~]*) value=$(printable "$value") ;;
    esac
}

# kernel_argument NAME: set $value to the value of the last NAME= on the kernel command line.
kernel_argument() {
    value=''
    set -f
    # shellcheck disable=SC2013 # words, not lines
    for argument in $(cat "$R/proc/cmdline" 2>/dev/null); do
        case $argument in "$1="*) value=${argument#*=} ;; esac
    done
    set +f
}

# has_word LIST WORD: whether the space-separated list contains the word.
has_word() {
    case " $1 " in *" $2 "*) return 0 ;; esac
    return 1
}
