// Order runs each order as a workflow: the order is paid, packed, approved by a person and shipped,
// even if workers or masters crash.
//
//	order                     runs a worker until it is interrupted
//	order tea cake            orders these items, and waits until they are shipped
//	taskraft task signal ID approve --payload '{"by": "ada"}'
//
// The example writes its side effects to the file -ledger. Kill workers and masters, and see that
// nothing is paid or shipped twice. If the cluster has a key, set TASKRAFT_TOKEN to a token with
// the roles submit and work on the queue "orders".
package main
