# Anaconda merges equal kernel arguments and adds the installer's consoles, and its kdump add-on replaces
# crashkernel. So set them again, as b2ct deploy does, and record for it which arguments they replace.
record=/etc/b2ct/kernel-arguments
arguments=''
[ ! -f "$record" ] || arguments=$(sed -n 's/^set: *//p' "$record")
case " $arguments" in *' console='*) ;; *) arguments="$CONSOLES${CONSOLES:+${arguments:+ }}$arguments" ;; esac
if [ -n "$arguments" ]; then
    names=$(printf '%s\n' "$arguments" | sed 's/=[^ ]*//g')
    for argument in $(grubby --info=DEFAULT | sed -n 's/^args="\(.*\)"$/\1/p'); do
        case " $arguments " in *" $argument "*) continue ;; esac
        case " $names " in *" ${argument%%=*} "*) ;; *) continue ;; esac
        [ "${argument%%=*}" = console ] || sed -i "s|^replaced:.*|& $argument|" "$record"
    done
    grubby --update-kernel=ALL --remove-args="$names" --args="$arguments" ||
        echo 'b2ct: the kernel arguments could not be set; b2ct deploy will try again' >&2
fi
