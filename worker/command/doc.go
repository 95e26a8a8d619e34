// Package command provides a worker handler that runs each task as a subprocess.
//
// The payload is JSON, in which only argv is required:
//
//	{"argv": ["gzip", "-9"], "env": {"LEVEL": "9"}, "dir": "/srv", "stdin": "text"}
//
// The result is JSON too (content type application/json):
//
//	{"exit_code": 0, "signal": "", "stdout": "…", "stderr": "…",
//	 "stdout_truncated": false, "stderr_truncated": false, "duration_ms": 12}
//
// The result holds as much of the end of standard output and standard error as fits. stdout_dropped
// and stderr_dropped count the earlier bytes. If the output is not UTF-8, stdout_bytes and
// stderr_bytes hold the exact bytes in base64. While the command runs, its output is streamed as by
// worker.Output, which slows the command down if its task requires complete output.
//
// # Files
//
// With "files": [{"name": "in/a.txt", "mode": 420, "blob": "REFERENCE"}] or "return": ["a.pdf"],
// the command runs in a temporary directory. The blobs are attachments of the task. After a
// success, the returned files become attachments too, and the result lists them in "files".
// Returning a directory also returns its new and changed contents. "discarded" has the count and
// the first names of the other new or changed files.
//
// # Arguments and environment
//
// No shell is involved, so argv reaches the command byte for byte. The allowed commands are fixed
// when the worker starts. A command inherits PATH, HOME, LANG and a few other environment
// variables. It also gets the payload's env, and TASKRAFT_TASK, TASKRAFT_FENCE, TASKRAFT_ATTEMPT,
// TASKRAFT_FAILURES, TASKRAFT_LAST_ATTEMPT, TASKRAFT_WORKER and TASKRAFT_RUN, and a task with a request
// id gets TASKRAFT_REQUEST_ID. A task of a schedule additionally gets TASKRAFT_SCHEDULE, and its scheduled
// time in TASKRAFT_FIRE_TIME. A task that needs GPUs gets their numbers in TASKRAFT_GPUS, and
// CUDA_VISIBLE_DEVICES selects them.
//
// # Exit status
//
//	0                          the task succeeds
//	126, 127                   the task is DEAD: the command cannot be run
//	any other, or a signal     the attempt fails and is retried (see Config.RetryOnExit); the result is kept
//	invalid payload            the task is DEAD
//	missing or not allowed     the task is released to another worker (worker.CannotRun)
//	out of memory or processes the task is released (worker.Unwell)
//	stopped with the worker    the task is released; see Config.Stop
//
// # Timeouts and child processes
//
// Each command has its own process group. When the attempt times out or becomes invalid, the group
// receives SIGTERM, and SIGKILL after a grace period. When the worker self-fences, the group
// receives SIGKILL immediately. When the command exits, the worker waits for its background jobs,
// within the task's timeout. On Linux, it then kills the command's daemons: the descendants that
// have their own session and have closed the command's output. They are found by their TASKRAFT_RUN.
//
// On Linux, [New] starts a guard process that does the same cleanup however the worker exits. The
// guard is the worker's own executable. This package's init function takes over in that process,
// after the init functions of its imports and possibly of other packages. A worker that is PID 1 in
// a container needs no guard. It reaps the orphans that it inherits, except for children of other
// code in its own process group.
//
// A command that survives SIGKILL, because it hangs in the kernel, is logged as stuck and keeps its
// slot.
//
// # Sandboxing and resource limits
//
// Commands have the worker's privileges, unless you sandbox them with Config.Confine, RunAs or
// ControlGroup (Linux only). [Limits] cap the memory, CPU time, open files and file size of a
// command and of each of its children.
//
// A command with a sandbox, another user or limits starts as a stub, which sets them up and then
// executes the command. Like the guard, the stub is the worker's own executable, and takes over in
// an init function.
package command

// Source files:
//
//	command.go                 the configuration, and the path from a task to its result
//	payload.go                 parsing and checking a payload
//	allow.go                   the allowlist of programs
//	environment.go             the variables that commands inherit
//	supervise.go               running and stopping one process group
//	leftovers*.go              background jobs that outlive their command
//	pipes.go                   reading a command's output
//	output.go                  the tail of the output, and the JSON result
//	launch.go                  the thread that starts commands
//	stub_linux.go              starting a command through package internal/stub
//	batchfile.go               quoting the arguments of batch files on Windows
//	workspace.go               the directory and the cgroup of one command
//	files.go                   writing a task's files
//	files_return.go            returning files
//	files_discarded.go         listing the files that are not returned
//	files_cache.go             caching the files that many tasks share
//	files_abandoned.go         removing files after a crash
//	confine.go                 configuring isolation, and probing the host for it
//	confine_linux.go           Landlock rules, namespaces and capabilities
//	confine_syscalls_linux.go  the seccomp filter
//	confine_paths_linux.go     the system paths that every sandboxed command may read
//	runas_linux.go             the user that commands run as
//	cgroup_linux.go            cgroups
//	limits.go                  resource limits; limits_linux.go converts them to rlimits
//	oom.go                     detecting OOM kills
//	steps.go                   the socket through which a command records steps
//	starterror.go              what a failure to start means for the task
//	stop.go                    detecting that a command was stopped with the worker
//	registry.go                all running commands, and the scan for leftover processes
//	guard_linux.go             the process that cleans up after the worker exits
//	runid_linux.go             finding processes by the run id in their environment
//	orphans_linux.go           reaping orphans as PID 1
//	proc_linux.go              waiting for processes on Linux
