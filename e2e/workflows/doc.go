// Package workflows runs the same workflow cases against the Go, Python and TypeScript SDKs, first
// without faults and then while workers and leaders are killed. Run it with `make sdk-workflows`.
//
// The handlers are in testdata, one file for each language. They log their side effects to a shared
// file, the ledger. Each line has a task id, a fencing token, a step key and the effect's name. The
// cases compare the ledger with the task's recorded steps.
package workflows
