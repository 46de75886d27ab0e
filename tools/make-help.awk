# Print a Makefile's documented targets by group, for `make help`.
# The variable `groups` has the form "Title: pattern pattern; Title: pattern".

/^[a-z-]+:.*## / {
    target = substr($0, 1, index($0, ":") - 1)
    targets[++target_count] = target
    descriptions[target] = substr($0, index($0, "## ") + 3)
}

function print_matching_targets(pattern,    position, target) {
    gsub(/%/, ".*", pattern)
    for (position = 1; position <= target_count; position++) {
        target = targets[position]
        if (target ~ ("^" pattern "$") && !(target in printed)) {
            printf "  %-24s%s\n", target, descriptions[target]
            printed[target] = 1
        }
    }
}

END {
    group_count = split(groups, group_list, /; */)
    for (group = 1; group <= group_count; group++) {
        split(group_list[group], title_and_patterns, ":")
        if (group > 1)
            print ""
        print title_and_patterns[1] ":"
        pattern_count = split(title_and_patterns[2], patterns, " ")
        for (number = 1; number <= pattern_count; number++)
            print_matching_targets(patterns[number])
    }
}
