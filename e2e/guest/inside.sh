#!/usr/bin/env bash
# inside.sh STEP [ARGUMENT...]: runs one of these functions in the guest, as root. See doc.go.
set -euo pipefail
export HOME=/root TASKRAFT_CONFIG=/etc/taskraft/cli.yaml
masters=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420
master_units=(taskraft-master taskraft-master2 taskraft-master3)

# serve: runs the steps that arrive at the second serial port.
serve() {
	local words status=0
	exec <>/dev/ttyS1 >&0 2>&0
	stty raw -echo
	while echo "step-status $status" && read -ra words; do
		status=0
		timeout 15m "$0" "${words[@]}" </dev/null || status=$?
		((status == 0)) || journalctl --boot --no-pager --lines 60
	done
}

load() {
	while sleep 6; do
		taskraft submit --count 5 -o name -- seq 500 | sed 's/.*/<&>/' >/dev/ttyS2 || true
	done
}

# late_secrets: provides the key and the tokens only after the master has failed without them, as a slow mount would.
late_secrets() {
	until (($(property taskraft-master NRestarts) > 0)); do sleep 1; done
	cp -a /etc/taskraft/secrets /run/secrets.new
	mv /run/secrets.new /run/secrets
}

property() { systemctl show --value --property "$2" "$1"; }

# expect WHAT GOT PATTERN
expect() {
	[[ $2 =~ $3 ]] || { echo "$1: got '$2', want '$3'" && exit 1; }
}

# eventually COMMAND...: retries for five minutes.
eventually() {
	local deadline=$((SECONDS + 300))
	until "$@" >/run/last-try 2>&1; do
		((SECONDS < deadline)) || { echo "not in time: $*" && cat /run/last-try && exit 1; }
		sleep 3
	done
}

# step_service STEP: runs a step now and at every boot.
step_service() {
	printf '[Service]\nExecStart=%s %s\n[Install]\nWantedBy=multi-user.target\n' "$0" "$1" >"/etc/systemd/system/$1.service"
	systemctl --quiet enable --now "$1"
}

# master_config N DIR: an emulated CPU needs the slow timing.
master_config() {
	local at=127.0.0.1:74$(($1 - 1))
	cat <<-END
		cluster_key_file: /run/secrets/cluster.key
		master: {name: n$1, data_dir: $2, grpc_addr: "${at}0", raft_addr: "${at}1", http_addr: "${at}2",
		  peers: ["n1=127.0.0.1:7401", "n2=127.0.0.1:7411", "n3=127.0.0.1:7421"],
		  raft_timing: wan, session_ttl: 30s, snapshot_bytes: 64KiB}
	END
}

# set_up: three masters, a system worker and a user's worker, all under the packaged units.
set_up() {
	dpkg --install /opt/taskraft.deb >/dev/null
	cd /etc/taskraft
	mkdir secrets
	printf 'masters: %s\ncluster_key_file: /opt/cluster.key\ncall_timeout: 5m\n' "[$masters]" >cli.yaml
	taskraft key new /opt/cluster.key &>/dev/null
	install -m 600 -o taskraft /opt/cluster.key secrets/
	master_config 1 /var/lib/taskraft >master.yaml
	for n in 2 3; do
		master_config $n /var/lib/taskraft$n >master$n.yaml
		sed "s/master\.yaml/master$n.yaml/; s/^StateDirectory=taskraft/&$n/; s/^After=/Before=taskraft-master.service\n&/" \
			/usr/lib/systemd/system/taskraft-master.service >/etc/systemd/system/taskraft-master$n.service
	done
	step_service late_secrets
	systemctl --quiet enable --now --no-block "${master_units[@]}"
	taskraft token create workers --may work --out /opt/worker.token >/dev/null

	useradd --create-home analyst
	for dir in secrets /run/secrets; do
		install -m 600 -o taskraft-worker /opt/worker.token $dir/
		install -m 600 -o analyst /opt/worker.token $dir/analyst.token
	done
	printf 'masters: %s\ntoken_file: /run/secrets/worker.token\nworker: {allow_commands: [seq, sh], allow_write: [/var/lib/taskraft-worker]}\n' "[$masters]" >worker.yaml
	mkdir -p ~analyst/.config/taskraft
	printf '%s\n' "TASKRAFT_MASTERS=$masters" TASKRAFT_TOKEN_FILE=/run/secrets/analyst.token TASKRAFT_WORKER_QUEUE=own \
		>~analyst/.config/taskraft/worker.env
	systemctl --quiet --global enable taskraft-worker
	loginctl enable-linger analyst
	systemctl set-property taskraft-worker MemoryMax=200M
	systemctl --quiet enable --now taskraft-worker
	step_service load
	recovered
	sync
}

# recovered: all masters are healthy, and both workers run tasks.
recovered() {
	eventually taskraft cluster health
	for queue in default own; do
		expect "the result in $queue" "$(taskraft submit --queue $queue --wait --for 5m -- seq 1 2>/dev/null)" '^1$'
	done
}

# signal_all SIGNAL: to the three masters and the two workers.
signal_all() {
	local pids pid
	mapfile -t pids < <(pgrep --full '^/usr/bin/taskraft (master|worker run)')
	expect processes "${#pids[@]}" '^5$'
	kill "-$1" "${pids[@]}"
	for pid in "${pids[@]}"; do eventually test ! -e "/proc/$pid"; done
}

oom_master() {
	local pid
	pid=$(property taskraft-master MainPID)
	echo 1000 >"/proc/$pid/oom_score_adj"
	echo f >/proc/sysrq-trigger
	eventually test ! -e "/proc/$pid"
}

oom_command() {
	local worker
	worker=$(property taskraft-worker MainPID)
	for script in 'exec tail /dev/zero' 'tail /dev/zero; exit'; do
		expect "the error of $script" "$(taskraft submit --wait --max-attempts 1 -- sh -c "$script" 2>&1)" memory
	done
	expect "the worker's process" "$(property taskraft-worker MainPID)" "^$worker\$"
}

# start_slow_task QUEUE: the task counts its runs in the home directory of its worker.
start_slow_task() {
	local runs=/var/lib/taskraft-worker/runs
	[[ $1 == default ]] || runs=~analyst/runs
	ln -sf "$runs" /opt/runs
	taskraft submit --queue "$1" -o name -- sh -c "echo run >>$runs; sleep 20" >/opt/slow
	eventually test -e /opt/runs
}

slow_task_ran_once() {
	all_succeed "$(</opt/slow)"
	expect runs "$(</opt/runs)" '^run$'
}

# write_output: the power is cut next, long before the kernel would write the page cache back.
write_output() {
	taskraft submit -o name -- seq 22000 >/opt/output
	sync /opt/output /opt
	all_succeed "$(</opt/output)"
	sleep 5
}

output_is_whole() {
	recovered
	taskraft task logs "$(</opt/output)" | cmp - <(seq 22000)
}

timers_hold() {
	local delayed limited
	delayed=$(taskraft submit -o name --delay 1h -- seq 1)
	limited=$(taskraft submit -o name --queue unserved --deadline 1h -- seq 1)
	sleep 20
	expect "the delayed task" "$(taskraft task get "$delayed")" SCHEDULED
	expect "the task with a deadline" "$(taskraft task get "$limited")" READY
}

step_clock() {
	date --set '8 hours' >/dev/null
	timers_hold
}

# wrong_settings: the one fault that needs an operator, whom doctor tells what is wrong.
wrong_settings() {
	local config=/etc/taskraft/master.yaml
	master_config 1 /srv/data >$config
	mkdir /srv/data
	expect doctor "$(taskraft doctor --config $config 2>&1 || echo failed)" 'ReadWritePaths=/srv/data.*failed'
	mkdir /run/systemd/system/taskraft-master.service.d
	printf '[Service]\nReadWritePaths=/srv/data\n' >/run/systemd/system/taskraft-master.service.d/data.conf
	systemctl daemon-reload
	expect doctor "$(taskraft doctor --config $config 2>&1 || echo failed)" 'the user taskraft has no permission.*failed'
	chown taskraft /srv/data
	taskraft doctor --config $config >/dev/null

	echo 'no_such_key: 1' >>$config
	systemctl kill taskraft-master
	eventually systemctl is-failed taskraft-master
	expect "the exit status" "$(property taskraft-master ExecMainStatus)" '^78$'
	master_config 1 /var/lib/taskraft >$config
	systemctl start taskraft-master
}

all_succeed() { taskraft task wait --for 10m "$@" >/dev/null; }

"$@"
