// Package traceback parses the error of a task as the SDKs and commands report it. It finds the
// stack frames of Python, Node.js and Go, distinguishes the application's frames from those of
// libraries, and gives errors with the same cause the same title.
//
// The state machine groups dead tasks by TitleWithoutStatus from feature level 4 on, and by Title
// from level 7 on. A change to the result of either therefore needs a new feature level.
package traceback
