// Package sso connects a master to OpenID Connect providers. It adds two ways to prove that a
// caller holds a token: a user signs in and gets a secret that expires, or a workload sends a JWT.
// Roles, ownership and revocation work as for any other token.
//
// Issuers, with their rules and public keys, are replicated state. Verifying a JWT therefore needs
// no provider, and all masters reach the same result. Every URL that a master contacts comes from
// an issuer, never from a JWT.
//
//	provider.go      HTTPS requests to a provider, and discovery
//	keys.go          JSON Web Key Sets
//	jwt.go           the checks that every JWT must pass
//	workloads.go     JWTs as bearer tokens, and their cache
//	unknownkeys.go   the alarm for keys that cannot be fetched
//	signin.go        the authorization code flow
//	exchange.go      redeeming the code; secret.go reads the client secret
//	idtoken.go       verifying the ID token; userinfo.go fetches further claims
//	incomplete.go    incomplete claims and other failures of the provider
//	user.go          matching rules, and choosing names and addresses; claims.go reads claims
//	leader.go        requests from any master to the leader
//	refresh.go       fetching keys on the leader
package sso
