// Package ssotest is an OpenID Connect provider for Taskraft's own tests. It signs a user in
// without asking for credentials, but checks the client, the redirect URL and PKCE as a real
// provider does.
package ssotest
