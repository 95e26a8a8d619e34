// Package stepport implements the protocol by which a task's subprocess runs workflow steps through
// its worker. Messages are lines of JSON on a Unix socket.
//
//	subprocess  Ask                     names the step that it is about to run
//	worker      Answer with Do or Done  run the step, or here is its recorded output
//	subprocess  Left                    the output; after a failure it disconnects instead
//	worker      Answer with Done        the step is recorded
//
// An Ask for the task's inputs gets one Answer for each Input, followed by one with Done.
package stepport
