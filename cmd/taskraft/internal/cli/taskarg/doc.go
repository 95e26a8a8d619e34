// Package taskarg reads the arguments that name or describe a task: ids, payloads, command lines and task
// files.
package taskarg
