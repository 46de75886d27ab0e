# --- Consoles: where questions and messages appear ------------------------------
# These are the consoles of the kernel command line, or the screen if it names none. On the last one,
# Anaconda's tmux reads the keyboard, so the script opens its own tmux window there. On a screen without
# tmux it uses virtual terminal 6.

# Set $console_names to the consoles on the kernel command line, or to the screen if there are none.
find_console_names() {
    console_names=''
    set -f
    # shellcheck disable=SC2013 # words, not lines
    for argument in $(cat "$R/proc/cmdline" 2>/dev/null); do
        case $argument in
        console=*)
            argument=${argument#console=}
            argument=${argument%%,*}
            has_word "$console_names" "$argument" ||
                console_names="$console_names${console_names:+ }$argument"
            ;;
        esac
    done
    set +f
    console_names=${console_names:-tty0}
}

# Open up to three of $consoles on descriptors 4 to 6, and list those in $console_fds. Input to a terminal
# that no program holds open is lost. (A caller may use 7 and 8.)
open_consoles() {
    [ -z "$console_fds" ] || return 0
    [ -n "$consoles" ] || find_consoles
    free_fd=4
    for console_device in $consoles; do
        if [ "$free_fd" -le 6 ] && [ -c "$console_device" ] && (: <>"$console_device") 2>/dev/null; then
            eval "exec $free_fd<>\"\$console_device\""
            console_fds="$console_fds${console_fds:+ }$free_fd"
            eval "device_of_$free_fd=\$console_device"
            free_fd=$((free_fd + 1))
        fi
    done
}

# Set $consoles to the terminal device to use for each console.
find_consoles() {
    find_console_names
    for console_name in $console_names; do
        console_device=''
        if [ "$console_name" = "${console_names##* }" ]; then
            open_tmux_window
        fi
        if [ -z "$console_device" ]; then
            case $console_name in
            tty | tty[0-9]*) choose_screen_terminal ;;
            *) console_device=$R/dev/$console_name ;;
            esac
        fi
        [ ! -c "$console_device" ] || consoles="$consoles${consoles:+ }$console_device"
    done
    consoles=${consoles:-$R/dev/console}
}

# Open a window in Anaconda's tmux, if that is running, and set $console_device to its terminal.
open_tmux_window() {
    command -v tmux >/dev/null 2>&1 || return 0
    tmux has-session -t anaconda 2>/dev/null || return 0
    rm -f "$W/tmux-tty"
    tmux new-window -t anaconda -n b2ct \
        "trap '' INT QUIT TSTP; tty >'$W/tmux-tty'; exec sleep 2147483647" 2>/dev/null || return 0
    for _ in 1 2 3 4 5; do
        read_value "$W/tmux-tty"
        [ -z "$value" ] || break
        sleep 1
    done
    console_device=$value
}

# Set $console_device to a virtual terminal: tty6 if the screen can be switched to it, else tty1.
choose_screen_terminal() {
    console_device=$R/dev/tty1
    if [ -c "$R/dev/tty6" ] && command -v chvt >/dev/null 2>&1 && chvt 6 2>/dev/null; then
        console_device=$R/dev/tty6
        screen_switched=yes
    fi
}

# Give the screen and tmux back to the installer.
close_consoles() {
    [ "$screen_switched" = no ] || chvt 1 2>/dev/null
    if [ -f "$W/tmux-tty" ]; then
        tmux kill-window -t anaconda:b2ct 2>/dev/null
    fi
}

# bash and busybox have read -t; dash has not, and returns status 2 for an unknown option.
timed_read=yes
# shellcheck disable=SC3045 # this line finds out whether the shell has it
(read -r -t 1 _ </dev/null) 2>/dev/null
[ $? -ne 2 ] || timed_read=no

# read_line SECONDS: read a line from descriptor 9 into $input_line. Status 0: a line was typed in time.
read_line() {
    input_line=''
    if [ "$timed_read" = yes ]; then
        # shellcheck disable=SC3045 # this shell has it
        IFS= read -r -t "$1" input_line <&9
        # In a trap, a plain `return` gives the status from before the trap.
        return $?
    fi
    rm -f "$W/typed"
    (IFS= read -r input_line && printf '%s\n' "$input_line" >"$W/typed.new" && mv "$W/typed.new" "$W/typed") <&9 &
    reader=$!
    polls_left=$(($1 * 5))
    while [ "$polls_left" -gt 0 ] && [ ! -f "$W/typed" ]; do
        sleep 0.2 2>/dev/null || sleep 1
        polls_left=$((polls_left - 1))
    done
    kill "$reader" 2>/dev/null
    wait "$reader" 2>/dev/null
    [ -f "$W/typed" ] || return 129
    IFS= read -r input_line <"$W/typed"
}

# wait_enter SECONDS: wait for Enter on any console (0: no timeout), and set $entered_fd to its descriptor.
wait_enter() {
    entered_fd=''
    waited=0
    while [ "$1" -eq 0 ] || [ "$waited" -lt "$1" ]; do
        line_status=1
        for enter_fd in $console_fds; do
            eval "exec 9<&$enter_fd"
            read_line 1
            line_status=$?
            if [ "$line_status" -eq 0 ]; then
                entered_fd=$enter_fd
                return 0
            fi
        done
        # Reading from a console that has gone away fails at once: without a pause this loop would spin.
        [ "$line_status" -gt 128 ] || sleep 1
        waited=$((waited + 1))
    done
}

# Open the console for questions, $dialog, as descriptor 3: the one on which somebody presses Enter, or else
# the last one.
open_dialog() {
    [ "$dialog_open" = no ] || return 0
    if [ -z "$dialog" ]; then
        open_consoles
        case $console_fds in
        '') stop 'There is no console on which to ask questions.' ;;
        *' '*)
            print_consoles ''
            print_consoles 'b2ct has questions. Press Enter on the console where you want to answer them.'
            print_consoles "(If nobody does so within $ASK_TIMEOUT seconds, they appear on this server's last console.)"
            wait_enter "$ASK_TIMEOUT"
            ;;
        *) entered_fd='' ;;
        esac
        eval "dialog=\$device_of_${entered_fd:-${console_fds##* }}"
    fi
    exec 3<>"$dialog"
    dialog_open=yes
}

# Write a line to the log and to the console of the dialog.
print_dialog() {
    log "$*"
    printf '%s\n' "$*" >&3
}

# read_reply SECONDS: read a line from the dialog into $reply (0: no timeout). Status 1 on timeout.
read_reply() {
    exec 9<&3
    while :; do
        if [ "$1" -gt 0 ]; then read_line "$1"; else read_line 3600; fi
        line_status=$?
        if [ "$line_status" -le 128 ] || [ "$1" -gt 0 ]; then break; fi
    done
    reply=$input_line
    case $reply in
    *[!\ -~]*) reply=$(printable "$reply") ;;
    esac
    # shellcheck disable=SC2086 # this removes the blanks around the reply
    read -r reply <<EOF_REPLY
$reply
EOF_REPLY
    [ "$line_status" -ne 0 ] || return 0
    reply=''
    flush_input
    return 1
}

# ask_consent QUESTION SECONDS: like read_reply, for an answer that may destroy data. Input typed before the
# question must not count as an answer: if it cannot be discarded, the installation stops.
ask_consent() {
    flush_input || stop 'Keys that were typed before the question cannot be discarded on this console.' \
        'The answer could be one of them, so it would not be a consent. Please report this.'
    printf '%s' "$1" >&3
    read_reply "$2"
}

# ask TEXT DEFAULT: set $reply to the answer, or to the default after an empty line or a timeout ($timed_out).
ask() {
    printf '%s [%s]: ' "$1" "$2" >&3
    if read_reply "$ASK_TIMEOUT"; then
        timed_out=no
        [ -n "$reply" ] || reply=$2
        log "$1: $reply"
    else
        timed_out=yes
        reply=$2
        print_dialog ''
        print_dialog "No answer within $ASK_TIMEOUT seconds, using: $2"
    fi
}

# choose TEXT DEFAULT ITEM...: $choice is the number of the chosen item, counted from 1.
# Status 1 if nobody chose and the default is not a number.
choose() {
    choose_text=$1
    choose_default=$2
    shift 2
    print_dialog ''
    print_dialog "$choose_text"
    choice=0
    for choose_item; do
        choice=$((choice + 1))
        print_dialog "  $choice) $choose_item"
    done
    while :; do
        ask 'Number' "$choose_default"
        case $reply in
        '' | *[!0-9]* | ??????*) ;;
        *)
            choice=$reply
            [ "$choice" -lt 1 ] || [ "$choice" -gt $# ] || return 0
            ;;
        esac
        [ "$timed_out" = no ] || return 1
        print_dialog "Please type a number from 1 to $#."
    done
}
