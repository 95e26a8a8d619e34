// Package stub implements the helper process (the stub) that applies a command's sandbox, user and
// limits, and then executes the command.
//
// A helper is needed because Go runs no code between fork and exec. The worker therefore starts its
// own executable under another name, and this package's init function takes over. No thread of the
// worker ever changes its privileges.
//
// The worker sends a [Plan] through a socket, and the stub turns it into a list of system calls. It
// makes those calls without returning to the Go runtime, which could not allocate memory or start a
// thread under the command's limits. The stub reports success or failure through the same socket,
// which closes with the exec.
//
// Go initialises a package as soon as its imports allow. This one imports as little as possible, so
// that the stub starts before the expensive packages of the executable.
//
// The files are:
//   - plan_linux.go: the Plan and its encoding.
//   - run_linux.go: the stub's entry point, and its reports.
//   - syscalls_linux.go: the system calls for the cgroup, limits, user, Landlock and seccomp.
//   - mounts_linux.go: the read-only view of the file system.
package stub
