// Package traceback reads the error of a task as the SDKs and commands report it. It finds the stack
// frames of Python, Node.js and Go, tells the application's frames from those of libraries, and gives
// errors with one cause the same title.
//
// From feature level 4 on, the state machine groups dead tasks by Title. A change of what Title
// returns therefore needs a new feature level.
package traceback
