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
// scripts/mutants.sh shows that each comparison can fail.
package equivalence
