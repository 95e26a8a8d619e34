// Package metrics serves /metrics for Prometheus. It collects everything at scrape time, from
// counters that the node maintains anyway, so a master that is not scraped pays nothing.
//
// There are three kinds of series, which are aggregated across masters in different ways. Each help
// text ends with its kind:
//
//	table   read from the replicated state, so equal on all masters: take the maximum
//	leader  counted by whichever master was the leader: take the sum
//	node    specific to one master
//
// A label whose values users choose, such as a queue or a kind, has at most 1,000 values. The rest
// is counted as "_other", which is not a valid name.
package metrics
