# shellcheck shell=bash
# Sourced by the scripts that run an SDK's tests. Unless TASKRAFT_TEST_PORT is set, it sets it to the first of 100
# loopback ports that no other suite uses, in this clone or another.
#
# The reservation is a lock on descriptor 8, which ends with the suite. macOS has no flock, so there the random
# choice alone keeps suites apart. The ports lie above those of localcluster.FreePorts, and below the range from
# which Linux takes the source ports of outgoing connections.
reserve_ports() {
	local blocks=90 first=$RANDOM i port
	for ((i = 0; i < blocks; i++)); do
		port=$((23000 + (first + i) % blocks * 100))
		if ! command -v flock >/dev/null || { exec 8>>"/tmp/taskraft-test-ports-$port.lock" && flock --nonblock 8; } 2>/dev/null; then
			export TASKRAFT_TEST_PORT=$port
			return
		fi
	done
	echo "cannot lock any of /tmp/taskraft-test-ports-*.lock: set TASKRAFT_TEST_PORT to the first of 70 free ports" >&2
	return 1
}
[[ -n ${TASKRAFT_TEST_PORT:-} ]] || reserve_ports
