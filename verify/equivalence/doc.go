// Package equivalence tests that a program behaves the same under different conditions. Invariants
// cannot show that: a state machine can be consistent with itself, and still refund an order only
// if an invoice is large.
//
// A seed generates a scenario. It has workflows with steps, child tasks, sleeps, signals, values
// and answers, batches whose callbacks read their results, and an operator who deletes children and
// retries dead tasks. Its outcome does not depend on the order in which tasks run. The tests run it
// twice on a real state machine, and compare the effects of its handlers and the responses that its
// clients receive.
//
// Two further comparisons have their own scenarios. One checks that finished tasks stay readable at
// least as long with more generous settings, and equally long when other queues compete for
// capacity. The other checks that a restart changes no decision, at every feature level.
//
// These are the pairs of runs. Unless stated otherwise, nothing may differ. -seeds N plays more.
//
//   - Small values, and large values.
//   - A new cluster, and one that is finalized meanwhile. They may differ in whether a child from
//     before can be deleted yet.
//   - An uninterrupted run, and one that is restarted from snapshots and restored from backups.
//   - Ample room, and room for 20 values with a neighbour full of dead letters and a disk that is at
//     times nearly full. They may differ in delays and rejected submits.
//   - Some retention settings, and more generous ones or any change that gives no warning. Finished
//     tasks may then be readable for longer.
//   - A queue by itself, and beside a full archive and neighbours that use up the limits over all
//     queues.
//   - An uninterrupted run at each feature level, and one that is restarted after any entry, with
//     and without the index cache.
//
// scripts/mutants.sh shows that each comparison can fail.
package equivalence
