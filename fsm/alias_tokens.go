package fsm

import "github.com/taskraft/taskraft/fsm/internal/tokens"

// These types are documented in fsm/internal/tokens.
type (
	// Token is a client's identity, with its credentials and permissions.
	Token = tokens.Token
	// Binding identifies the account at an identity provider (the issuer) that a token represents.
	Binding = tokens.Binding
	// TokenSecret holds the digest and key ID that identify one credential of a token.
	TokenSecret = tokens.Secret
	// RemovedToken records a token or secret that was revoked, rotated or has expired, so that a client that still
	// presents it can be told why it is rejected.
	RemovedToken = tokens.Tombstone
	// Tokens holds all tokens and issuers at one position of the log.
	Tokens = tokens.Table
	// Person is the part of a token that single sign-on maintains.
	Person = tokens.Person
)
