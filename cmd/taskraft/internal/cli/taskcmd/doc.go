// Package taskcmd implements the commands that show and change existing tasks: task, dead, archive
// and events.
package taskcmd
