// Package stateview shows a caller the part of the replicated state that its roles cover.
//
// A Scope decides which queues, tasks, schedules and events a caller may see with one role. The API
// filters its lists with a Scope, and the dashboard filters its history and its caches. A View is
// the state machine as seen through a Scope. The dashboard and the Faktory port read the state only
// through a View, which a test in devtools/tidy enforces.
package stateview
