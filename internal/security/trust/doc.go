// Package trust is how the parts of a cluster know each other: the cluster key, tokens, the
// certificates that follow from them, and TLS on every port of a master.
//
//	cluster.key ─► Key: the CA, the same on every master
//	                └► Party: this process, with a certificate that only it has
//	token ───────────► Party: a caller or push worker, which has no cluster key
//	                     ├► Client, Secure: calls a master
//	                     ├► AcceptMaster: a push worker's port
//	                     └► Gate: a master's ports, where a cluster that is not locked
//	                              also speaks plain text
//
// There is nothing to enrol and nothing that expires: who has the cluster key makes its own
// certificate, in memory, whenever it starts, and a token is a private key. Our own programs
// check that the other side's certificate comes from the same key, or which token's it is. They
// look at no name and at no date, so a wrong clock keeps nobody out. What a token allows is in the
// masters' table. docs/adr/0010-cluster-key.md has what can never change.
//
// A Party whose key or token is in a file follows that file. While a key is replaced there are two
// in it: the first signs, both are trusted.
//
//	text.go         the strings that people copy
//	key.go          the key, its pin, what is derived from it
//	token.go        the same of a token
//	jwt.go          a workload's JWT, which is a bearer token, and its CA file
//	secretfile.go   the files that they lie in; keyfile.go: those of keys
//	certificate.go  what the CA signs
//	party.go        what a process has, and shows
//	follow.go       its file, read anew, and connections that end with a key
//	public.go       the operator's own certificate, for browsers
//	handshake.go    TLS between parties
//	verification.go the cluster key, or ordinary TLS with a proxy's CA; transport.go: both for HTTP
//	identity.go     who the other side is
//	gate.go         TLS or plain text at a master's ports
//	conn.go         one accepted connection; secure.go: one that was made
//	anonymous.go    its claim on the budget for unauthenticated clients
//	relay.go        one that a master passes on for a client
//	pem.go          certificates for other programs
//	encrypt.go      what masters keep outside, such as in browsers
package trust
