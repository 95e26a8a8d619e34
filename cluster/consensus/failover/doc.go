// Package failover starts an election before Raft's timers would, when a quorum has observed that
// the leader's process has died or that the leader is silent. The election is an ordinary one, so
// safety does not depend on this package.
//
//	leader's process is killed ─► its connections close ─► each follower's redial is refused
//	  ─► the follower drains the leader's last messages ─► it reports its log end to the others
//	  ─► a quorum agrees: the follower with the longest log stands for election, the others wait
//	  ─► it is elected ─► the first entry of the term is applied ─► the engine serves
package failover
