// Package traceback parses the error of a task as the SDKs and commands report it. It finds the
// stack frames of Python, Node.js and Go, distinguishes the application's frames from those of
// libraries, and gives errors with the same cause the same title.
//
// From feature level 4 on, the state machine groups dead tasks by Title. A change to the result of
// Title therefore needs a new feature level.
package traceback
