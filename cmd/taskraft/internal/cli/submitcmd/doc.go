// Package submitcmd implements the submit and broadcast commands. It also defines the flags for
// task options, which the run and schedule commands share.
package submitcmd
