// Package problem writes HTTP error responses as application/problem+json (RFC 9457), with the
// reason codes and invalid fields of the gRPC API.
package problem
