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
// worker.Output, which slows the command down if its task asks for complete output.
//
// # Files
//
// With "files": [{"name": "in/a.txt", "mode": 420, "blob": "REFERENCE"}] or "return": ["a.pdf"], the
// command runs in a temporary directory. The blobs are attachments of the task. After a success, the
// returned files are attachments too, and the result lists them in "files". A returned directory
// brings its contents. "discarded" has the count and the first names of other new or changed files.
//
// # Arguments and environment
//
// No shell is involved, so argv reaches the command byte for byte. The allowed commands are fixed
// when the worker starts. A command inherits PATH, HOME, LANG and a few other environment
// variables. It also gets the payload's env, and TASKRAFT_TASK, TASKRAFT_FENCE, TASKRAFT_ATTEMPT,
// TASKRAFT_FAILURES, TASKRAFT_LAST_ATTEMPT, TASKRAFT_WORKER and TASKRAFT_RUN. A task of a schedule
// additionally gets TASKRAFT_SCHEDULE, and its scheduled time in TASKRAFT_FIRE_TIME. A task that
// needs GPUs gets their numbers in TASKRAFT_GPUS, and CUDA_VISIBLE_DEVICES selects them.
//
// # Exit status
//
//	0                          the task succeeds
//	126, 127                   the task is DEAD: the command cannot be run
//	any other, or a signal     the attempt fails and is retried; the result is kept
//	invalid payload            the task is DEAD
//	missing or not allowed     the task is released to another worker (worker.CannotRun)
//	out of memory or processes the task is released (worker.Unwell)
//	stopped with the worker    the task is released; see Config.Stop
//
// # Timeouts and child processes
//
// Each command has its own process group. When the attempt times out or becomes invalid, the group
// receives SIGTERM, and SIGKILL after a grace period. When the worker self-fences, the group
// receives SIGKILL immediately. When the command exits, the rest of its group is killed. On Linux,
// so are descendants that have left the group, which are found by their TASKRAFT_RUN. A task of
// taskraft run waits for its group instead, within its timeout.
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
// ControlGroup (Linux only). [Limits] cap the memory, CPU time, open files and file size of a command
// and of each of its children.
//
// A command with a sandbox, another user or limits starts as a stub, which sets them up and then
// executes the command. Like the guard, the stub is the worker's own executable, and takes over in
// an init function.
//
// # Source files
//
//	command.go      configuration, from a task to a result
//	payload.go      what a task asks for, checked
//	allow.go        which programs may run
//	environment.go  which variables they get
//	supervise.go    one process group from start to end
//	leftovers.go    the processes that outlive its leader
//	pipes.go        reading its output to the end
//	launch.go       the thread that starts programs
//	stub_linux.go   starting a program through package internal/stub
//	batch.go        arguments of batch files on Windows
//	place.go        the directory and the control group of one program
//	files.go        the files that travel with a task
//	files_return.go those that come back
//	files_discarded.go those that do not
//	filecache.go    those that many tasks share
//	abandoned.go    removing them after a crash
//	confine.go      what is configured of what programs may do, and a first try
//	confine_linux.go which files they get at, and which rights of root
//	confinecalls_linux.go which calls they may make
//	confinepaths_linux.go what every program needs of the system
//	runas_linux.go  the user that they run as
//	group_linux.go  control groups
//	oom.go          whether the kernel killed a program for memory
//	steps.go        what a program asks about the steps of its task
//	starterror.go   what an error of a start means for the task
//	stop.go         whether a program was stopped together with the worker
//	output.go       the end of what it printed, and the result
//	limits.go       what a program may use; limits_linux.go has the rlimits
//	children.go     all programs of this process, and what they leave behind
//	guard_linux.go  the process that ends them when the worker's has ended
//	marked_linux.go processes by the mark in their environment
//	adopted_linux.go orphans that the first process of a container reaps
//	proc_linux.go   what only Linux can do
package command
