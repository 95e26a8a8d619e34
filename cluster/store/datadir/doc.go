// Package datadir manages a master's data directory. It determines which process may use the
// directory, which master it belongs to, and whether its disk can be trusted.
//
//	DIR/lock           flock of the running master, with its pid
//	DIR/identity.json  name, incarnation, adopted cluster; replaced atomically
//	DIR/raft.db        term and vote (package logstore)
//	DIR/wal            log; with --log-store=bolt it is in raft.db
//	DIR/snapshots/     Raft's snapshots
//	DIR/events/        the event log (package events)
//	DIR/history/       data for the dashboard's charts (package server/web/timeseries)
//	DIR/members.json   the last working addresses of the other members
//	DIR/suspect        marker: the last process could not read its tasks back
//	DIR/rejoin.json    marker: the data was set aside, and the master has not rejoined yet
//	DIR/damaged-ID/    the data that was set aside, by its incarnation
//	DIR/security.json  whether the cluster is locked, once its masters have a key
//	DIR/upgrade.json   when the latest upgrade was complete, and whether it is held
//	DIR/*.json.copy    mirrors of identity.json and security.json
//
// A first start writes, in this order: identity.json without a cluster, raft.db, identity.json with
// the cluster, raft.db's owner stamp, and the first log entry. After a crash at any point, the next
// start can therefore distinguish an unfinished bootstrap, which it continues, from a lost file,
// which stops it. A crash never leaves a raft.db without an identity.json, or an adopted cluster
// without a raft.db.
//
// Every failure that prevents a start is an [Error]. Its Kind selects the exit code, and its text
// tells the operator what to do.
package datadir
