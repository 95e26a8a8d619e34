// Package outbox implements the transactional outbox pattern. It submits (enqueues) a task within a
// transaction of your own database, so the task exists if and only if the transaction commits.
//
//	tx, err := db.BeginTx(ctx, nil)
//	…                                                    // your own changes
//	err = outbox.PostgreSQL.Submit(ctx, tx, client.Task{Queue: "mail", Kind: "send", Payload: p})
//	err = tx.Commit()
//
// [Dialect.Submit] inserts a row into the table taskraft_outbox, which [Dialect.Schema] defines. A
// relay forwards these rows to the masters, and you can run any number of relays:
//
//	err = outbox.Relay(ctx, outbox.Config{DB: db, Dialect: outbox.PostgreSQL, Client: c})
//
// The row's id is the task's idempotency key, so a row creates one task however often it is sent. A
// relay holds no transaction open while it talks to the masters.
//
// # Order
//
// The rows of a queue become tasks in the order of their inserts, with any number of relays. A
// relay sends a row only while it also holds every earlier row of that queue, and it finds those
// rows in one statement, which sees all of a transaction or none of it.
//
// When a queue rejects a row temporarily, as a full queue does, that queue backs off and the others
// continue. The queue's rows are parked: their holder column identifies the queue, so that the
// search for rows skips them without reading their tasks.
package outbox

// Source files:
//
//	dialect.go      the SQL of each database
//	submit.go       inserting a task as a row
//	relay.go        the configuration and the main loop of a relay
//	table.go        transactions and their deadlines
//	page.go         reading the oldest rows, and choosing the rows to send
//	claim.go        leasing rows to one relay
//	send.go         submitting rows as tasks
//	backoff.go      the backoff of queues that reject rows
//	request_ids.go  freeing idempotency keys
