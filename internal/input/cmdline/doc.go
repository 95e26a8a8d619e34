// Package cmdline splits and quotes command lines by the rules of a POSIX shell, without running a
// shell.
package cmdline
