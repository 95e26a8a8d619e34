// Package ssotest is an OpenID Connect provider for Taskraft's own tests. It signs in without asking, but checks the
// client, the redirect URL and PKCE as a real provider does.
package ssotest
