// Package auth authenticates the callers of a master, and decides what they may do.
//
//	credentials.go    the credentials that a call presents: a certificate, a bearer token
//	authenticator.go  identifying the caller from its credentials
//	workload.go       callers with a JWT
//	catchup.go        catching up with the leader before a rejection becomes final
//	caller.go         a caller's roles in queues
//	session.go        browser sessions, and callers that one master forwards to another
//	logins*.go        the codes with which browsers log in
//	logouts.go        the sessions that were logged out
//	handover.go       the proof with which a page takes its form input to another master
//	call.go           calls in progress, cancelled when their token stops permitting them
//	rejection.go      the messages of rejections; rejection_log.go logs them
//	audit.go          the audit log of changes, reads and logins
//
// A caller with the cluster key has full access, and so has a caller without credentials on a
// cluster that accepts plaintext. A caller that presents a token is always limited to that token's
// roles.
package auth
