// Package failover starts an election before Raft's timers would, when a quorum has observed that
// the leader's process has died or that the leader is silent. The election is an ordinary one, so
// safety does not depend on this package.
//
//	leader's process is killed ─► its connections close ─► each follower's redial is refused
//	  ─► the follower drains the leader's last messages ─► it reports its log end to the others
//	  ─► a quorum agrees: the follower with the longest log stands for election, the others wait
//	  ─► it is elected ─► the first entry of the term is applied ─► the engine serves
//
// # A dead leader
//
// An election starts as soon as a majority has seen the leader's connections close, and its address
// is either unanswered or answered by a different process. The follower with the longest log stands
// first: immediately if it has heard from all the others, and otherwise one turn later. A turn is
// 60 ms, or longer on a slow disk. The other followers wait for their turns and pass if one is
// already standing, because two candidates would split the vote.
//
// # A silent leader
//
// No connection closes when the leader's machine loses its power or network. A follower that has
// received nothing for 150 ms probes the leader, and after 300 ms asks the other followers whether
// the leader is silent for them too. If a majority of the voters agrees in one round, the follower
// with the longest log stands. Rounds do not wait for voters that went silent with the leader
// (silencepoll.go). One bad link therefore deposes no leader, and a follower that was itself paused
// reports nothing.
//
// The period grows, up to Raft's timeout of 500 ms, with a slow disk, with repeated pauses of the
// leader, and for ten minutes after a replaced leader turns out to have been only slow
// (silence.go). Raft's own timers remain behind both shortcuts, and take about a second.
package failover
