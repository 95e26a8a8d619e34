#!/usr/bin/env bash
# left-out.sh: prints the entries of the file SLOW_TESTS that this run leaves out: all but the tenth named by
# TENTH. Each entry in turn joins the tenth that costs least so far. Without SLOW_TESTS, nothing is left out.
exec awk -v chosen="${TENTH:-0}" '
	/^# [0-9]+ s each/ { seconds = $2 }
	/^[^#]/ {
		if (seconds > 60) { print; next }
		tenth = 1
		for (i = 2; i <= 10; i++) if (cost[i] < cost[tenth]) tenth = i
		cost[tenth] += seconds
		if (tenth != chosen) print
	}' "${SLOW_TESTS:-/dev/null}"
