// Package apply implements raft.FSM: it applies committed log entries to the state machine. It
// passes their effects on to the leader's engine, the event log, the archive and the output store,
// and records the state hashes that masters compare. A large entry is decoded on another core before
// its turn comes.
package apply
