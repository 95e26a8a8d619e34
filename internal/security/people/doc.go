// Package people derives the names of users' tokens from an identity provider's claims, and finds
// those tokens by email address.
package people
