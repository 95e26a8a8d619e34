// Package auth finds out who makes a call to a master, and what that caller may do.
//
//	shown.go     what a call shows of its caller: a certificate, a bearer
//	callers.go   who that is, or why nobody
//	workload.go  callers with a JWT
//	catchup.go   no final refusal from a table that is behind the leader's
//	caller.go    what a caller may do, in which queues
//	session.go   logins of browsers, and callers that one master passes on to another
//	logins*.go   codes by which browsers log in
//	call.go      calls under way, which end when their token no longer allows them
//	refusal.go   refusals in plain words; refused.go logs them
//	audit.go     who did and read what
//
// Who has the cluster key may do everything, and so may everybody where plain text is spoken. The
// rights of a token count wherever it is shown.
package auth
